import { idOf, type LockLibrary, type LibraryGroup } from '../libraries/library.js';
import { onRedis } from '../libraries/index.js';
import { callsColumn, spreadColumns, ratioColumn, ratioTo } from './columns.js';
import { entriesOf, type Scenario, type Entry } from './scenario.js';

export const sequential = sequentialOf(onRedis, { name: 'sequential', title: 'One caller' });

export const keysInTurn = sequentialOf(onRedis, {
  name: 'keys-in-turn',
  title: 'One caller, 50 keys in turn, on cores that it shares with the server',
  keys: 50,
  sharesCores: true,
});

interface Manner {
  /** The number of keys, used in rotation. With `Infinity`, every cycle has a new key. */
  readonly keys?: number;
  readonly sharesCores?: boolean;
}

interface Terms extends Manner {
  readonly name: string;
  readonly title: string;
  /** The target, as a multiple of the baseline's time. */
  readonly limit?: number;
  readonly samples?: number;
}

export function sequentialOf(
  { libraries, server }: LibraryGroup,
  { name, title, limit, samples = 12, ...manner }: Terms,
): Scenario {
  return {
    name,
    title: `${title}: acquire and release, one after the other`,
    server,
    samples,
    columns: [...spreadColumns('µs/cycle', 0), ratioColumn('bare'), callsColumn],
    targets:
      limit === undefined
        ? []
        : [
            {
              title: 'one caller, × bare',
              digits: 2,
              figure: (results) => ratioTo('interlock', 'bare', results),
              side: 'at most',
              limit,
            },
          ],
    entries: pacesOf(libraries, manner),
  };
}

export function pacesOf(
  libraries: readonly LockLibrary[],
  { keys = 1, sharesCores = false }: Manner = {},
): readonly Entry[] {
  return entriesOf(libraries, async (library, rig) => {
    const replica = await (sharesCores ? rig.warmReplica(library) : rig.pinnedReplica(library));
    const times = rig.size(300);
    const terms = { library: idOf(library), key: rig.freshKey(), times, keys: Math.min(keys, times) };
    // an idle process is slow at first
    const warmUpKey = keys === Infinity ? rig.freshKey() : terms.key;
    await replica.run('pace', { ...terms, key: warmUpKey, times: rig.size(100) });
    const { typicalMs, calls } = await replica.run('pace', terms);
    return { values: [typicalMs * 1000], calls, acquisitions: times };
  });
}
