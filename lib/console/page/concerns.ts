import type { ConsoleState } from '../state.js';
import { hasFailed } from './outcomes.js';
import { count } from './words.js';

/** The parts of the page, by their ids. */
export type Part = 'replicas' | 'servers' | 'jobs' | 'leaders' | 'shards' | 'queues' | 'locks';

/** What somebody should look at, beside what did not run. */
export interface Concern {
  readonly part?: Part;
  readonly says: string;
}

function* concernsIn(state: ConsoleState): Generator<Concern> {
  const { replicas, servers, jobs = [], leaders = [], shards = [], queues = [], problems } = state;
  for (const says of problems) yield { says };
  if (replicas && !replicas.some(({ isAlive }) => isAlive))
    yield { part: 'replicas', says: 'No replica is alive' };
  else
    for (const { replica, isAlive } of replicas ?? [])
      if (!isAlive) yield { part: 'replicas', says: `${replica} stopped sending heartbeats` };
  for (const { node, isUp } of servers)
    if (!isUp) yield { part: 'servers', says: `The server ${node} is not responding` };
  for (const { job, runs, paused } of jobs) {
    const last = runs.findLast(({ outcome }) => outcome !== 'running' && outcome !== 'skipped');
    if (paused || !last || !hasFailed(last) || last.resolvedBy !== undefined) continue;
    const retry = last.nextAttempt === undefined ? '' : ' and is being retried';
    yield { part: 'jobs', says: `${job} failed on its last run${retry}` };
  }
  for (const { group, leader, candidates } of leaders)
    if (leader === undefined && candidates > 0) yield { part: 'leaders', says: `${group} has no leader` };
  for (const { group, replicas: owners } of shards) {
    const free = owners.filter((owner) => owner === null).length;
    if (free > 0)
      yield {
        part: 'shards',
        says: `${count(free, 'shard')} of ${group} ${free === 1 ? 'has' : 'have'} no owner`,
      };
  }
  for (const { queue, dead } of queues)
    if (dead > 0) yield { part: 'queues', says: `${count(dead, 'dead letter')} in ${queue}` };
}

export function concernsOf(state: ConsoleState): readonly Concern[] {
  return [...concernsIn(state)];
}
