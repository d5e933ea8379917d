import { onRedis } from '../libraries/index.js';
import { idOf, RETRY_MS } from '../libraries/library.js';
import { callsColumn, quantileColumn } from './columns.js';
import { entriesOf, type Scenario } from './scenario.js';

/** Long enough for the waiter's first attempt to fail. */
const SETTLE_MS = 10;

const TIMES = 25;

export const handOff: Scenario = {
  name: 'hand-off-across',
  title: 'Handoff to one waiter in another process',
  servers: ['replicated'],
  rounds: 4,
  // `warmPair` does it, with far more handoffs than a round has
  warmUp: false,
  columns: [
    quantileColumn('p50 ms', 0.5, 2),
    quantileColumn('p99 ms', 0.99, 2),
    quantileColumn('min', 0, 2),
    quantileColumn('max', 1, 2),
    callsColumn,
  ],
  targets: [],
  entries: entriesOf(onRedis, async (library, rig) => {
    const both = await rig.warmPair(library);
    const [holder, waiter] = both;
    const sentByBoth = async (): Promise<number> => {
      const [ofHolder = 0, ofWaiter = 0] = await Promise.all(both.map((one) => one.run('sent', {})));
      return ofHolder + ofWaiter;
    };
    const sentBefore = await sentByBoth();
    const times = rig.size(TIMES);
    const values: number[] = [];
    for (let time = 0; time < times; time++) {
      const terms = { library: idOf(library), key: rig.freshKey() };
      await holder.run('take', terms);
      await waiter.run('stand', terms);
      const [calledAtMs, hadAtMs] = await Promise.all([
        holder.run('handOver', { ...terms, afterMs: anyMomentMs() }),
        waiter.run('receive', terms),
      ]);
      values.push(hadAtMs - calledAtMs);
    }
    const calls = (await sentByBoth()) - sentBefore;
    await rig.replaceIfLeaking(library, ...both);
    return { values, calls, acquisitions: 2 * times };
  }),
};

/** A random moment between two polls. */
function anyMomentMs(): number {
  return SETTLE_MS + Math.random() * RETRY_MS;
}
