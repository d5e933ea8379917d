import type { Clock } from '../../seam/clock.js';
import type { NodeHealth } from '../../seam/lock-backend.js';
import { within } from '../time-limit.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure, Said } from './client/etcd-failure.js';
import type { Member } from './client/member.js';

const ALARMS: Readonly<Record<string, string>> = {
  NOSPACE:
    'its database is full (alarm NOSPACE), so no new locks are granted: compact and defragment it, then run `etcdctl alarm disarm`',
  CORRUPT: 'its data differs from that of the other members (alarm CORRUPT)',
};

/** How a member is, by its own words. */
export async function healthOf(
  client: EtcdClient,
  member: Member,
  clock: Clock,
  limitMs: number,
): Promise<NodeHealth> {
  const node = member.address;
  const sentAtMs = clock.now();
  try {
    const answers = Promise.all([
      client.callAt(member, 'Maintenance/Status', {}).then((status) => ({
        ...status,
        latencyMs: clock.now() - sentAtMs,
      })),
      // not everybody may know
      client.callAt(member, 'Maintenance/Alarm', { action: 'GET' }).catch(() => ({ alarms: [] })),
    ]);
    const [{ header, leader, isLearner, version, latencyMs }, { alarms }] = await within(
      clock,
      limitMs,
      answers,
    );
    const role = isLearner ? 'learner' : leader === header.memberId ? 'leader' : 'follower';
    const told = { node, role, latencyMs, version, ...(isLearner && { spare: true }) };
    // one that is full keeps all of them from writing
    const alarm = alarms.find((one) => one.alarm === 'NOSPACE' || one.memberId === header.memberId);
    const error = alarm && (ALARMS[alarm.alarm] ?? `it has raised the alarm ${alarm.alarm}`);
    return error === undefined ? { ...told, state: 'up' } : { ...told, state: 'down', error };
  } catch (error) {
    const failure = EtcdFailure.of(error);
    const message = failure.says(Said.noLeader)
      ? 'it has no leader: too few members are up'
      : failure.message;
    return { node, role: 'unknown', state: 'down', error: message };
  }
}
