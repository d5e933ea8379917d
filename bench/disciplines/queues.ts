import { queueContestants } from '../contestants/queues.js';
import type { Replica } from '../replica.js';
import { quantile, ratio } from '../stats.js';
import type { RushTerms } from '../tasks/queues.js';
import { alsoColumn, alsoOf, quantileColumn, timesColumn, valuesOf } from './columns.js';
import { entriesOf, type Bar, type Discipline } from './discipline.js';

/** How many at once, and how many messages are some tenths of a second of that. */
const RUSHES = [
  { atOnce: 1, messages: 1_000 },
  { atOnce: 10, messages: 4_000 },
  { atOnce: 100, messages: 10_000 },
] as const;

/** Long enough for a worker to wait again, and no whole number of anybody's intervals. */
const PAUSE_MS = 10;
const PAUSES_MS = 50;
const TIMES = 25;
const WARM_UP = 1_000;
/** Until the engine has compiled the way of a message to one who waits, which no rush takes. */
const WARM_UP_TIMES = 2_000;
const WARM_UP_PAUSE_MS = 1;

const warm = new WeakSet<Replica>();

const pushing = rushOf('pushOften', {
  name: 'queue-push',
  title: 'Messages pushed a second, by so many callers at once in one process',
  bar: 'push',
  limit: 1.5,
});

const working = rushOf('workOff', {
  name: 'queue-work',
  title: 'Messages taken and confirmed a second, by one worker that has so many at once',
  bar: 'take + ack',
  limit: 1,
});

const wakeUp: Discipline = {
  name: 'queue-wake-up',
  title: 'From the call of push until a worker in another process, which waited for it, has the message',
  rounds: 5,
  columns: [
    quantileColumn('p50 ms', 0.5, 2),
    quantileColumn('p99 ms', 0.99, 2),
    quantileColumn('min', 0, 2),
    quantileColumn('max', 1, 2),
    timesColumn('interlock'),
  ],
  bars: [
    {
      title: 'a blocked take wakes, p50 ms',
      digits: 2,
      figure: (results) => quantile(valuesOf('interlock', results), 0.5),
      side: 'at most',
      limit: 1,
    },
  ],
  entries: entriesOf(queueContestants, async (contestant, rig) => {
    const [pusher, worker] = [rig.replica(contestant, 0), rig.replica(contestant, 1)];
    const terms = { contestant: contestant.name, queue: rig.freshKey() };
    // whoever had no turn for a while is slow at first
    const before = { ...terms, queue: rig.freshKey(), messages: rig.size(WARM_UP), atOnce: 1 };
    await pusher.ask('pushOften', before);
    await worker.ask('workOff', { ...before, queue: rig.freshKey() });
    await worker.ask('attend', terms);
    const once = async (afterMs: number): Promise<number> => {
      const [calledAtMs, begunAtMs] = await Promise.all([
        pusher.ask('pushLater', { ...terms, afterMs }),
        worker.ask('nextBegun', terms),
      ]);
      return begunAtMs - calledAtMs;
    };
    if (!warm.has(worker) && !rig.quick)
      for (let time = 0; time < WARM_UP_TIMES; time++) await once(WARM_UP_PAUSE_MS);
    warm.add(worker);
    const values: number[] = [];
    for (let time = 0; time < rig.size(TIMES); time++)
      values.push(await once(PAUSE_MS + Math.random() * PAUSES_MS));
    await worker.ask('leave', terms);
    return { values, calls: 0, acquisitions: 0 };
  }),
};

/** Beside what most people have queues of. */
export const queues: readonly Discipline[] = [pushing, working, wakeUp];

function rushOf(
  task: 'pushOften' | 'workOff',
  { name, title, bar, limit }: { name: string; title: string; bar: string; limit: number },
): Discipline {
  const columnOf = (atOnce: number): string => `${atOnce} at once`;
  return {
    name,
    title,
    rounds: 5,
    turns: 6,
    columns: RUSHES.map(({ atOnce }) => alsoColumn(columnOf(atOnce), 0)),
    bars: RUSHES.map(({ atOnce }): Bar => {
      const column = columnOf(atOnce);
      return {
        title: `${bar}, ${column}, × BullMQ`,
        digits: 2,
        figure: (results) => ratio(alsoOf(column, 'interlock', results), alsoOf(column, 'BullMQ', results)),
        side: 'at least',
        limit,
      };
    }),
    entries: entriesOf(queueContestants, async (contestant, rig) => {
      const replica = rig.replica(contestant);
      const also: Record<string, number> = {};
      for (const { atOnce, messages } of RUSHES) {
        const terms: RushTerms = {
          contestant: contestant.name,
          queue: rig.freshKey(),
          messages: rig.size(messages),
          atOnce,
        };
        also[columnOf(atOnce)] = await replica.ask(task, terms);
      }
      return { values: [], calls: 0, acquisitions: 0, also };
    }),
  };
}
