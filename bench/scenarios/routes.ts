/** HTTP routes of a Nest application on Redis, beside the other lock decorators. */
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { DECORATORS, type DecoratorName } from '../libraries/decorators.js';
import { WITH_REPLICA, type ServerName } from '../libraries/library.js';
import { httpLoad } from '../meters/http-load.js';
import { extraColumn, fastestPeerColumn, spreadColumns } from './columns.js';
import { targetOf, type Entry, type Scenario } from './scenario.js';

const CONNECTIONS = 32;
const SECONDS = 2;
const CPU = 'CPU µs/request';
const P99 = 'p99 ms';
const PEERS: readonly DecoratorName[] = ['murlock', 'nest-redlock'];

const timesBetterPeer = fastestPeerColumn('× better peer', PEERS);

const ROUTES = [
  { route: 'free', title: 'free keys', rounds: 7, limit: 1.3 },
  { route: 'busy', title: 'four busy keys', rounds: 3, limit: 1.2 },
];

export const routes: readonly Scenario[] = ROUTES.map(({ route, title, rounds, limit }) => ({
  name: `route-${route}`,
  title: `An HTTP route on ${title}`,
  servers: ['replicated'],
  rounds,
  // each application has its own
  warmUp: false,
  columns: [...spreadColumns('requests/s', 0), timesBetterPeer, extraColumn(CPU, 0), extraColumn(P99, 0)],
  targets: [targetOf(timesBetterPeer, 'at least', limit)],
  entries: (Object.keys(DECORATORS) as DecoratorName[])
    .map((name) => entry(name, route, 'redis'))
    .toSpliced(1, 0, { ...entry('interlock', route, 'replicated'), name: WITH_REPLICA }),
}));

function entry(name: DecoratorName, route: string, server: ServerName): Entry {
  return {
    name,
    async measure(rig) {
      await ensure(['wrk']);
      if (PEERS.includes(name)) await ensure(['nest-peers']);
      const app = rig.replica({ name: `routes, ${name}`, server });
      const { url, served } = await app.run('serveRoutes', name);
      // A server needs thousands of requests until its code is optimized.
      if (served === 0 && !rig.quick)
        for (const warmed of ['free', route]) await httpLoad(`${url}/${warmed}`, CONNECTIONS, SECONDS);
      const before = await app.run('serveRoutes', name);
      const { perSecond, p99Ms } = await httpLoad(`${url}/${route}`, CONNECTIONS, SECONDS);
      const after = await app.run('serveRoutes', name);
      const acquisitions = after.served - before.served;
      const extra = { [CPU]: (after.cpuUs - before.cpuUs) / acquisitions, [P99]: p99Ms };
      return { values: [perSecond], calls: 0, acquisitions, extra };
    },
  };
}
