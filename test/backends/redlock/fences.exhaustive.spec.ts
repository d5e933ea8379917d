import { expect, it } from '@jest/globals';
import { isGrant, type Claim } from '../../../lib/spi/lock-backend.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { Random } from '../../models/simulator/random.js';
import { SimulatedQuorum } from '../../support/backends/simulated-quorum.js';

const GRANTS = 100_000;
const SEED = 20_261_220;

const CLIENTS = 5;

/** Counts non-increasing tokens over sequential grants, with failing minorities and skewed node clocks. */
async function countRegressions(isFenced: boolean, grants: number): Promise<number> {
  const random = new Random(SEED);
  const clock = new ManualClock();
  const quorum = new SimulatedQuorum(clock);
  for (const node of quorum.nodes) node.skewMs = random.next() * 1_000;
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => quorum.connect(isFenced)));
  let last = 0n;
  let falls = 0;
  for (let n = 0; n < grants; n++) {
    if (n % 10 === 0) {
      const away = [Math.floor(random.next() * 5), Math.floor(random.next() * 5)];
      for (const { connections } of clients)
        connections.forEach((link, nth) => (link.isDown = away.includes(nth)));
    }
    const { backend } = clients[Math.floor(random.next() * CLIENTS)]!;
    const claim: Claim = {
      key: 'app:seat',
      owner: `owner-${n}`,
      mode: 'exclusive',
      take: 1,
      of: 1,
      ttlMs: 1_000,
      queue: false,
    };
    const answer = await backend.claim(claim);
    if (!isGrant(answer)) throw new Error(`grant ${n} was refused`);
    if (answer.fence <= last) falls++;
    last = answer.fence;
    // one in ten dies with its lock
    if (random.next() < 0.1) clock.skip(1_001);
    else await backend.release(answer);
  }
  return falls;
}

it('increases fencing tokens over 100,000 grants despite node failures and clock skew', async () => {
  expect(await countRegressions(true, GRANTS)).toBe(0);
});

it('does not with `fenced: false`, as the traits declare', async () => {
  expect(await countRegressions(false, GRANTS / 10)).toBeGreaterThan(10);
  const { backend } = await new SimulatedQuorum(new ManualClock()).connect(false);
  expect(backend.traits.fence).toBe('none');
});
