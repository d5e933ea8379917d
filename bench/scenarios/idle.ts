import { setTimeout as sleep } from 'node:timers/promises';
import type { ServerName } from '../libraries/library.js';
import { countRequests } from '../meters/request-counter.js';
import type { Rig } from '../harness/rig.js';
import type { Feature } from '../tasks/idle.js';
import { quantileColumn } from './columns.js';
import { targetOf, type Measurement, type Scenario } from './scenario.js';

const MINUTE_MS = 60_000;
/** Lets polling slow down and pools close their spare connections. */
const SETTLE_MS = 20_000;
const QUICK_MS = 500;

/** Applications with default settings and nothing to do. */
interface Deployment {
  readonly name: string;
  readonly server: ServerName;
  readonly features: readonly Feature[];
  /** The number of counted instances; default 1. */
  readonly instances?: number;
  /** Whether a leader starts first, whose requests are not counted. */
  readonly hasOtherLeader?: boolean;
  /** Default 1. */
  readonly queues?: number;
  /** The target, in requests a minute. */
  readonly limit?: number;
}

const FOLLOWER = { features: ['election'], hasOtherLeader: true } as const;
const CONSUMERS = { features: ['queue'], queues: 10, limit: 300 } as const;

const DEPLOYMENTS: readonly Deployment[] = [
  {
    name: 'Three Redis instances with an election, a job, a queue and a signal',
    server: 'redis',
    features: ['election', 'job', 'queue', 'signal'],
    instances: 3,
    limit: 200,
  },
  { name: 'One follower in an election, on MongoDB', server: 'mongodb', ...FOLLOWER, limit: 120 },
  { name: 'One follower on PostgreSQL', server: 'postgres', ...FOLLOWER },
  { name: 'One follower on MariaDB', server: 'mariadb', ...FOLLOWER },
  { name: 'Consumers of ten queues, on MariaDB', server: 'mariadb', ...CONSUMERS },
  { name: 'Consumers of ten queues, behind PgBouncer', server: 'pgbouncer', ...CONSUMERS },
  { name: 'PostgreSQL, locks only, none held', server: 'postgres', features: [] },
];

const requests = quantileColumn('requests a minute', 0.5, 0);

export const idle: Scenario = {
  name: 'idle',
  title: 'Idle applications',
  servers: DEPLOYMENTS.map(({ server }) => server),
  rounds: 1,
  warmUp: false,
  isConcurrent: true,
  columns: [requests],
  targets: DEPLOYMENTS.flatMap(({ name, limit }) =>
    limit === undefined ? [] : [targetOf(requests, 'at most', limit, name)],
  ),
  entries: DEPLOYMENTS.map((deployment, nth) => ({
    name: deployment.name,
    measure: (rig) => measure(deployment, `idle${nth}`, rig),
  })),
};

async function measure(deployment: Deployment, prefix: string, rig: Rig): Promise<Measurement> {
  const { server, features, instances = 1, hasOtherLeader = false, queues = 1 } = deployment;
  const url = rig.urlOf(server);
  await using counter = await countRequests(new URL(url));
  const counted = Object.assign(new URL(url), { port: counter.port }).href;
  return await rig.inFreshReplica(async (replica) => {
    if (hasOtherLeader) await replica.run('startIdle', { url, prefix, features, queues });
    for (let count = 0; count < instances; count++)
      await replica.run('startIdle', { url: counted, prefix, features, queues });
    await sleep(rig.quick ? QUICK_MS : SETTLE_MS);
    const forMs = rig.quick ? QUICK_MS : MINUTE_MS;
    const before = counter.commands;
    await sleep(forMs);
    const calls = counter.commands - before;
    await replica.run('stopIdle', {});
    return { values: [(calls * MINUTE_MS) / forMs], calls, acquisitions: 0 };
  }, server);
}
