import { idOf, type Contestant, type Field } from '../contestants/contestant.js';
import { onRedis } from '../contestants/index.js';
import { callsColumn, spreadColumns, timesColumn, timesOf } from './columns.js';
import { entriesOf, type Discipline, type Entry } from './discipline.js';

export const sequential = sequentialOf(onRedis, { name: 'sequential', title: 'One caller', limit: 1.1 });

export const keysInTurn = sequentialOf(onRedis, {
  name: 'keys-in-turn',
  title: 'One caller, 50 keys in turn, on cores that it shares with the server',
  limit: 1.1,
  keys: 50,
  sharesCores: true,
});

interface Manner {
  /** So many are taken in turn. */
  readonly keys?: number;
  readonly sharesCores?: boolean;
}

interface Terms extends Manner {
  readonly name: string;
  readonly title: string;
  /** Of what we take, in times of `bare`. */
  readonly limit: number;
}

export function sequentialOf(
  { contestants, server }: Field,
  { name, title, limit, ...manner }: Terms,
): Discipline {
  return {
    name,
    title: `${title}: acquire and release, one after the other`,
    server,
    turns: 12,
    columns: [...spreadColumns('µs/cycle', 0), timesColumn('bare'), callsColumn],
    bars: [
      {
        title: 'one caller, × bare',
        digits: 2,
        figure: (results) => timesOf('interlock', 'bare', results),
        side: 'at most',
        limit,
      },
    ],
    entries: pacesOf(contestants, manner),
  };
}

export function pacesOf(
  contestants: readonly Contestant[],
  { keys = 1, sharesCores = false }: Manner = {},
): readonly Entry[] {
  return entriesOf(contestants, async (contestant, rig) => {
    const replica = await (sharesCores ? rig.warmReplica(contestant) : rig.soloist(contestant));
    const times = rig.size(300);
    const terms = { contestant: idOf(contestant), key: rig.freshKey(), times, keys };
    // whoever had no turn for a while is slow at first
    await replica.ask('pace', { ...terms, times: rig.size(100) });
    const { typicalMs, calls } = await replica.ask('pace', terms);
    return { values: [typicalMs * 1000], calls, acquisitions: times };
  });
}
