import type { OnceTerms } from '../tasks/once-per-key.js';
import { callsColumn, extraColumn, spreadColumns } from './columns.js';
import type { Entry, Scenario } from './scenario.js';

const KEYS = 500;
const WARM_UP_KEYS = 3_000;
const CPU = 'CPU µs/call';

export const oncePerKey: readonly Scenario[] = [
  scenarioOf('once-per-key', 'Redis', 'redis'),
  scenarioOf('postgres-once-per-key', 'PostgreSQL', 'postgres'),
];

function scenarioOf(name: string, serverTitle: string, server: OnceTerms['server']): Scenario {
  return {
    name,
    title: `${serverTitle}, one caller: once per key, each call with another key`,
    servers: [server],
    samples: 2,
    columns: [
      ...spreadColumns('µs/call', 0),
      extraColumn(CPU, 0),
      { ...callsColumn, title: 'requests/call' },
    ],
    targets: [],
    entries: [entryOf('first call', server), entryOf('duplicate', server)],
  };
}

function entryOf(kind: OnceTerms['kind'], server: OnceTerms['server']): Entry {
  return {
    name: kind,
    async measure(rig) {
      const replica = rig.replica({ name: 'once per key', server });
      const keys = rig.size(KEYS);
      const terms = { server, kind, prefix: rig.freshKey(), keys, warmUpKeys: rig.size(WARM_UP_KEYS) };
      const { medianUs, cpuUs, calls } = await replica.run('callOncePerKey', terms);
      return { values: [medianUs], calls, acquisitions: keys, extra: { [CPU]: cpuUs } };
    },
  };
}
