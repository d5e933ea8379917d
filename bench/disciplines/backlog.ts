import { idOf, type Contestant } from '../contestants/contestant.js';
import { interlock, twin } from '../contestants/index.js';
import type { Replica } from '../replica.js';
import type { Rig } from '../rig.js';
import { median, ratio } from '../stats.js';
import { alsoColumn, alsoOf } from './columns.js';
import type { Bar, Discipline, Measurement } from './discipline.js';

const MESSAGES = 1_000_000;
/** Enough to see that it works. */
const QUICK_MESSAGES = 10_000;
/** Of a turn: the pace of a machine changes within a second, and two that are compared should meet the same one. */
const CYCLES = 250;
const TURNS = 30;

const LOCK = 'a lock beside a full queue';
const PURGE = 'a lock during the purge';
const MESSAGE = 'a message of a full queue';
const CASES = [LOCK, PURGE, MESSAGE];

const times = (title: string): string => `${title}, × an empty server`;

/** What one turn took on the full server, and on the empty one. */
type Pair = readonly [fullUs: number, emptyUs: number];

/** What waits in a queue is nobody's business but that of who takes it. */
export const backlog: Discipline = {
  name: 'queue-backlog',
  title: `µs for a lock (acquire and release) and for a message (push, take and ack) on a server where ${MESSAGES.toLocaleString('en')} messages wait`,
  moreServers: [twin.server],
  rounds: 3,
  warmUp: false,
  columns: CASES.flatMap((title) => [
    alsoColumn(title, 0),
    { ...alsoColumn(times(title), 2), title: '× empty' },
  ]),
  bars: CASES.map(bar),
  entries: [{ name: 'interlock', measure }],
};

async function measure(rig: Rig): Promise<Measurement> {
  const queue = rig.freshKey();
  const full = await sideOf(interlock, queue, rig);
  const empty = await sideOf(twin, queue, rig);
  const messages = rig.quick ? QUICK_MESSAGES : MESSAGES;
  await full.queueing.ask('fill', { contestant: interlock.name, queue, messages });
  const locks: Pair[] = [];
  const taken: Pair[] = [];
  for (let turn = 0; turn < rig.size(TURNS); turn++) {
    locks.push([await full.lockUs(), await empty.lockUs()]);
    taken.push([await full.messageUs(), await empty.messageUs()]);
  }
  const over = new AbortController();
  const purging: Pair[] = [];
  const meanwhile = async (): Promise<void> => {
    while (!over.signal.aborted)
      purging.push([await full.lockUs(), await full.queueing.whileFrozen(empty.lockUs)]);
  };
  await Promise.all([full.queueing.ask('purge', { queue }).finally(() => over.abort()), meanwhile()]);
  const also = { ...figures(LOCK, locks), ...figures(PURGE, purging), ...figures(MESSAGE, taken) };
  return { values: [], calls: 0, acquisitions: 0, also };
}

interface Side {
  readonly queueing: Replica;
  readonly lockUs: () => Promise<number>;
  readonly messageUs: () => Promise<number>;
}

async function sideOf(contestant: Contestant, queue: string, rig: Rig): Promise<Side> {
  const locking = await rig.soloist(contestant);
  const queueing = rig.replica(contestant, 1);
  const terms = { contestant: idOf(contestant), key: rig.freshKey(), times: rig.size(CYCLES) };
  return {
    queueing,
    lockUs: async () => 1000 * (await locking.ask('pace', terms)).typicalMs,
    messageUs: async () => 1000 * (await queueing.ask('queuePace', { queue, times: terms.times })),
  };
}

function figures(title: string, pairs: readonly Pair[]): Record<string, number> {
  const fullUs = pairs.map(([us]) => us);
  const emptyUs = pairs.map(([, us]) => us);
  return { [title]: median(fullUs), [times(title)]: ratio(fullUs, emptyUs) };
}

function bar(title: string): Bar {
  return {
    title: times(title),
    digits: 2,
    figure: (results) => median(alsoOf(times(title), 'interlock', results)),
    side: 'at most',
    limit: 1.2,
  };
}
