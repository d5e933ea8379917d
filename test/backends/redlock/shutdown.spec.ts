import { describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { SimulatedQuorum } from '../../support/backends/simulated-quorum.js';

Logger.overrideLogger(false);

/** Leaves releases unconfirmed: two of three nodes have voted, and no token shows what the third has seen. */
async function shutDownAfterReleases(unreachable: readonly number[], minHold = 0, count = 1) {
  const clock = new ManualClock();
  const { backend, connections } = await new SimulatedQuorum(clock, 3).connect(false);
  const locks = new LockService(backend, {
    prefix: 'interlock',
    clock,
    ttl: '30s',
    callTimeout: '1s',
    shutdownTimeout: '5s',
  });
  const left: number[] = [];
  locks.events$.subscribe((event) => event.type === 'cleanups-left' && left.push(event.count));
  await locks.start();
  connections[2]!.isDown = true;
  const leases = await Promise.all(
    Array.from({ length: count }, (_, n) => locks.acquire(`${n}`, { minHold })),
  );
  connections.forEach((link, index) => (link.isDown = unreachable.includes(index)));
  const releases = Promise.allSettled(leases.map((lease) => lease.release()));
  await clock.advance(1_000);
  expect((await releases).map(({ status }) => status)).toEqual(leases.map(() => 'rejected'));

  const startMs = clock.now();
  const stopped = locks.stop().then(() => clock.now() - startMs);
  await clock.advance(6_000);
  return { tookMs: await stopped, left };
}

describe('a shutdown after an unconfirmed Redlock release', () => {
  it.each([1, 100])('does not wait if a majority has freed the keys of %i locks', async (count) => {
    expect(await shutDownAfterReleases([0], 0, count)).toEqual({ tookMs: 0, left: [count] });
  });

  it('waits while a majority may still have the vote', async () => {
    expect((await shutDownAfterReleases([0, 1])).tookMs).toBeGreaterThanOrEqual(5_000);
  });

  it('waits while the key has to linger on more nodes', async () => {
    expect((await shutDownAfterReleases([0], 20_000)).tookMs).toBeGreaterThanOrEqual(5_000);
  });
});
