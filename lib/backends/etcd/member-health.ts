/** Reports the role, version and alarms of an etcd member. */
import type { Clock } from '../../common/time/clock.js';
import type { NodeHealth } from '../../spi/lock-backend.js';
import { within } from '../../common/time/timeouts.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure, isRejection, ServerError } from './client/etcd-failure.js';
import type { Member } from './client/member.js';

const ALARMS: Readonly<Record<string, string>> = {
  NOSPACE:
    'its database is full (alarm NOSPACE), so no new locks are granted: compact and defragment it, then run `etcdctl alarm disarm`',
  CORRUPT: 'its data differs from that of the other members (alarm CORRUPT)',
};

interface MemberStatus {
  readonly role: string;
  readonly memberId?: string;
  readonly version?: string;
}

/**
 * Checks one member.
 *
 * @param readableKey any key that the user may read
 */
export async function healthOf(
  client: EtcdClient,
  member: Member,
  readableKey: string,
  clock: Clock,
  limitMs: number,
): Promise<NodeHealth> {
  const node = member.address;
  const sentAtMs = clock.now();
  try {
    const responses = Promise.all([
      statusOf(client, member, readableKey).then((status) => ({
        ...status,
        latencyMs: clock.now() - sentAtMs,
      })),
      // The user may lack the privilege.
      client.callAt(member, 'Maintenance/Alarm', { action: 'GET' }).catch(() => ({ alarms: [] })),
    ]);
    const [{ memberId, ...status }, { alarms }] = await within(clock, limitMs, responses);
    const health = { node, ...status, ...(status.role === 'learner' && { spare: true }) };
    // One full member blocks writes on all of them.
    const alarm = alarms.find((one) => one.alarm === 'NOSPACE' || one.memberId === memberId);
    const error = alarm && (ALARMS[alarm.alarm] ?? `it has raised the alarm ${alarm.alarm}`);
    return error === undefined ? { ...health, state: 'up' } : { ...health, state: 'down', error };
  } catch (error) {
    const failure = EtcdFailure.of(error);
    const message = failure.matches(ServerError.noLeader)
      ? 'it has no leader: too few members are up'
      : failure.message;
    return { node, role: 'unknown', state: 'down', error: message };
  }
}

/** Falls back to a linearizable read on the releases that restrict `Maintenance.Status` to root. */
async function statusOf(client: EtcdClient, member: Member, readableKey: string): Promise<MemberStatus> {
  try {
    const { header, leader, isLearner, version } = await client.callAt(member, 'Maintenance/Status', {});
    const { memberId } = header;
    return { role: isLearner ? 'learner' : leader === memberId ? 'leader' : 'follower', memberId, version };
  } catch (error) {
    if (!isRejection(error, ServerError.noRight)) throw error;
  }
  try {
    await client.callAt(member, 'KV/Range', { key: readableKey, countOnly: true });
    return { role: 'unknown' };
  } catch (error) {
    if (isRejection(error, ServerError.learner)) return { role: 'learner' };
    throw error;
  }
}
