/** Reports the health of each member, without the privileges of `clusterMonitor`. */
import type { Clock } from '../../../common/time/clock.js';
import { within } from '../../../common/time/timeouts.js';
import type { NodeHealth } from '../../../spi/lock-backend.js';
import type { CommandRunner } from './command-runner.js';
import { serversOf } from './driver-internals.js';
import type { ServerDescription } from './driver.js';
import { textOf } from './mongodb-error.js';

type Probe = Pick<NodeHealth, 'state' | 'latencyMs' | 'version' | 'error'>;

const ROLES: Readonly<Record<string, string>> = {
  Standalone: 'primary',
  RSPrimary: 'primary',
  RSSecondary: 'replica',
  RSArbiter: 'arbiter',
  Mongos: 'router',
  LoadBalancer: 'router',
};
const ABSENT = { _id: '#health/probe' };

/** Probes the primary. The state of the other members comes from the driver's heartbeats. */
export async function membersOf(
  runner: CommandRunner,
  node: string,
  clock: Clock,
  limitMs: number,
): Promise<NodeHealth[]> {
  const probe = await within(clock, limitMs, probePrimary(runner, clock)).catch((error: Error): Probe => ({
    state: 'down',
    error: `it cannot commit writes (${textOf(error.cause ?? error)})`,
  }));
  const servers = serversOf(runner.client());
  if (servers.length === 0) return [{ node, role: 'unknown', ...probe }];
  const hasPrimary = servers.some(({ isWritable }) => isWritable);
  return servers.map((server) => ({
    node: server.address,
    role: ROLES[server.type] ?? 'unknown',
    ...(server.isWritable ? probe : { ...stateOf(server, hasPrimary), ...(hasPrimary && { spare: true }) }),
  }));
}

async function probePrimary(runner: CommandRunner, clock: Clock): Promise<Probe> {
  const sentAtMs = clock.now();
  const isReplicated = serversOf(runner.client()).every(({ type }) => type !== 'Standalone');
  const [build] = await Promise.all([
    // The strict Stable API lacks this command.
    runner.read<{ version: string }>('respond', { buildInfo: 1 }).catch(() => undefined),
    // Matches nothing, but fails if writes are blocked or forbidden.
    runner.write('respond', { update: runner.collection, updates: [{ q: ABSENT, u: { $set: { now: 0 } } }] }),
    // Unlike a write that changes nothing, this always needs a majority.
    isReplicated && runner.aggregate('respond', [{ $match: ABSENT }], 'linearizable'),
  ]);
  return { state: 'up', latencyMs: clock.now() - sentAtMs, ...(build && { version: build.version }) };
}

function stateOf({ type, error, roundTripTime }: ServerDescription, hasPrimary: boolean): Probe {
  if (type === 'Unknown') return { state: 'down', error: error ? textOf(error) : 'it has not responded' };
  if (!(type in ROLES)) return { state: 'down', error: 'it is starting, recovering or no longer a member' };
  if (!hasPrimary) return { state: 'down', error: 'no primary is reachable' };
  return { state: 'up', latencyMs: Math.max(0, roundTripTime) };
}
