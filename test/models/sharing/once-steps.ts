/** The steps for once-per-key calls and single flights. */
import { LockError } from '../../../lib/common/errors/errors.js';
import { currentLease } from '../../../lib/core/context/context.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import type { LockService } from '../../../lib/locks/lock.service.js';
import type { Position } from './oracle.js';
import type { Draft, Step } from './steps.js';
import { PlannedError, type World } from './world.js';

export const ONCE_KEY = 'once';
const ONCE = { within: '1h', wait: Infinity } as const;
const MISS = { cached: () => undefined, wait: Infinity } as const;

type ServiceOf = (world: World) => LockService;
const local: ServiceOf = ({ locks }) => locks;

/** Calls with one key. Many fail, so that later ones run too. */
export function onceCall({ random }: Draft, body: Step, serviceOf = local): Step {
  const [turns, fails] = [random.integer(0, 2), random.chance(0.4)];
  return {
    text: `once[${turns}${fails ? ',fails' : ''}](${body.text})`,
    run: (world, position) =>
      guarded(world, position, turns, body, fails, (work) =>
        serviceOf(world).once(
          ONCE_KEY,
          { ...ONCE, onDuplicate: () => world.once.checkDuplicate(position) },
          async () => {
            const execution = world.once.start(position);
            try {
              await work();
              execution.state = 'returned';
            } catch (error) {
              execution.state = 'failed';
              throw error;
            }
          },
        ),
      ),
  };
}

/** Calls with one key, which is never cached. */
export function flightCall({ random }: Draft, body: Step, serviceOf = local): Step {
  const [turns, fails] = [random.integer(0, 2), random.chance(0.2)];
  return {
    text: `flight[${turns}${fails ? ',fails' : ''}](${body.text})`,
    run: (world, position) =>
      guarded(world, position, turns, body, fails, async (work) => {
        const locks = serviceOf(world);
        let lease: Lease | undefined;
        await locks.singleFlight('flight', MISS, () => {
          lease = currentLease();
          return world.once.load(work);
        });
        const lock = await locks.inspect('~flight:flight');
        if (lock?.holders.some(({ fence }) => fence === lease?.fence))
          world.oracle.violations.add('a lock outlasts its load');
      }),
  };
}

/** Runs the body under a key that nothing else uses, which must not change how the body shares its locks. */
export function insideOwnKey({ random }: Draft, body: Step): Step {
  const isOnce = random.chance(0.5);
  const key = `own-${random.integer(0, 1e9)}`;
  return {
    text: `${isOnce ? 'once' : 'flight'}[own](${body.text})`,
    run: (world, position) => {
      const work = (): Promise<unknown> => body.run(world, position);
      return isOnce ? world.locks.once(key, ONCE, work) : world.locks.singleFlight(key, MISS, work);
    },
  };
}

/** A call inside its own work must be refused. Its planned failure ends here, so that transactions commit after it. */
async function guarded(
  world: World,
  position: Position,
  turns: number,
  body: Step,
  fails: boolean,
  call: (work: () => Promise<void>) => Promise<unknown>,
): Promise<void> {
  try {
    await call(async () => {
      for (const { query } of [...position.units, ...position.inherited]) query?.();
      await world.pause(turns);
      await body.run(world, { ...position, calls: [...position.calls, {}] });
      if (fails) throw new PlannedError();
    });
  } catch (error) {
    const isRefused =
      position.calls.length > 0 &&
      error instanceof LockError &&
      /own key|inside its work/.test(error.message);
    if (!isRefused && !(error instanceof PlannedError)) throw error;
  }
}
