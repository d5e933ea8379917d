/** HTTP routes of a Nest application on Redis, beside the other lock decorators. */
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { DECORATORS, type DecoratorName } from '../libraries/decorators.js';
import { httpLoad } from '../meters/http-load.js';
import { extraColumn, ratioTo, spreadColumns } from './columns.js';
import type { Entry, Results, Scenario, Target } from './scenario.js';

const CONNECTIONS = 32;
const SECONDS = 2;
/** A server needs thousands of requests until its code is optimized. */
const WARM_UP_SECONDS = 3;
const CPU = 'CPU µs/request';
const P99 = 'p99 ms';
const PEERS: readonly DecoratorName[] = ['murlock', 'nest-redlock'];

const ROUTES = [
  { route: 'free', title: 'a new key for each request', targets: [leadOf(1.15)] },
  { route: 'busy', title: 'four keys and 2 ms of work', targets: [leadOf(1.2)] },
  { route: 'unlocked', title: 'no lock and 100 awaits', targets: [] },
];

export const routes: readonly Scenario[] = ROUTES.map(({ route, title, targets }) => ({
  name: `route-${route}`,
  title: `An HTTP route with ${title}, ${CONNECTIONS} connections`,
  columns: [
    ...spreadColumns('requests/s', 0),
    { title: '× better peer', digits: 2, figure: timesBetterPeer },
    extraColumn(CPU, 0),
    extraColumn(P99, 0),
  ],
  targets,
  entries: (Object.keys(DECORATORS) as DecoratorName[]).map((name) => entry(name, route)),
}));

function timesBetterPeer(name: string, results: Results): number {
  return Math.min(...PEERS.map((peer) => ratioTo(name, peer, results)));
}

function leadOf(limit: number): Target {
  const figure = (results: Results): number => timesBetterPeer('interlock', results);
  return { title: 'requests/s, × the better peer', digits: 2, figure, side: 'at least', limit };
}

function entry(name: DecoratorName, route: string): Entry {
  return {
    name,
    async measure(rig) {
      await ensure(['wrk']);
      if (PEERS.includes(name)) await ensure(['nest-peers']);
      const app = rig.replica({ name: `routes, ${name}`, server: 'redis' });
      const { url, served } = await app.run('serveRoutes', name);
      if (served === 0 && !rig.quick) await httpLoad(`${url}/free`, CONNECTIONS, WARM_UP_SECONDS);
      const before = await app.run('serveRoutes', name);
      const { perSecond, p99Ms } = await httpLoad(`${url}/${route}`, CONNECTIONS, SECONDS);
      const after = await app.run('serveRoutes', name);
      const acquisitions = after.served - before.served;
      const extra = { [CPU]: (after.cpuUs - before.cpuUs) / acquisitions, [P99]: p99Ms };
      return { values: [perSecond], calls: 0, acquisitions, extra };
    },
  };
}
