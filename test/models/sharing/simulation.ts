import { Logger } from '@nestjs/common';
import { memory, MemoryServer } from '../../../lib/backends/memory/index.js';
import { enableManualTransactions } from '../../../lib/core/boundaries/manual-transaction.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { Random } from '../simulator/random.js';
import { flightCall, onceCall, ONCE_KEY } from './once-steps.js';
import { TOP_LEVEL } from './oracle.js';
import { generate, lockedCall, together, type Step } from './steps.js';
import { World } from './world.js';

export interface Report {
  readonly seed: number;
  readonly program: string;
  readonly violations: readonly string[];
}

/** By seed. Undefined stands for locked calls. */
const CALLS = [undefined, undefined, undefined, onceCall, onceCall, flightCall];
/** Another process learns of a marker by polling. */
const MARKER_POLL_MS = 250;

enableManualTransactions();
// programs contain hazards on purpose
Logger.overrideLogger(false);

/** Runs the program of a seed beside a caller in another process. The clock is stopped, so no wait times out. */
export async function simulate(seed: number): Promise<Report> {
  const random = new Random(seed);
  const call = CALLS[seed % CALLS.length];
  const draft = { random, depth: random.integer(2, 5), isInScope: false, call };
  const clock = new ManualClock();
  const server = new MemoryServer({ clock });
  const service = (): LockService => new LockService(memory({ server }), { clock });
  const world = new World(service(), service());
  const services = [world.locks, world.other];
  await Promise.all(services.map((locks) => locks.start()));

  const idle: Step = { text: 'elsewhere', run: () => world.pause(1) };
  const rival = (call ?? lockedCall)(draft, idle, ({ other }) => other);
  const program = together([generate(draft), rival], random.integer(0, 6));
  void world.spawn(program.run(world, TOP_LEVEL));

  const { violations } = world.oracle;
  const poll = async (): Promise<boolean> => {
    await clock.advance(MARKER_POLL_MS);
    return world.finish();
  };
  const hasFinished = (await world.finish()) || (call === onceCall && (await poll()));
  if (!hasFinished) violations.add('a call waits for itself');
  else {
    await clock.settle();
    const left = await Promise.all(['a', 'b'].map((key) => world.other.inspect(key)));
    if (left.some(Boolean) || services.some(({ gauges }) => gauges.held + gauges.waiting > 0))
      violations.add('a lock is never released');
    world.once.checkMarker((await world.other.inspectOnce(ONCE_KEY))?.state === 'done');
  }
  const report = { seed, program: program.text, violations: [...violations] };
  await Promise.all(services.map((locks) => locks.stop()));
  return report;
}
