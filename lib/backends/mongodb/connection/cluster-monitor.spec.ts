import { describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { sleep } from '../../../common/time/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import { ClusterMonitor, type Probe } from './cluster-monitor.js';

/** The servers' clocks are unrelated to the local one. */
const EPOCH_MS = 1_800_000_000_000;

/** @param aheadMs how far each router's clock is ahead of the shard's */
function setUp(aheadMs: number[], changes: (clock: ManualClock) => Partial<Probe> = () => ({})) {
  const clock = new ManualClock();
  const sharded = new Set<string>();
  const warnings: string[] = [];
  const sent = { requests: 0 };
  const probe: Probe = {
    database: 'app',
    routerCount: aheadMs.length,
    shardTimeMs: async () => EPOCH_MS + clock.now(),
    isSharded: async (collection) => sharded.has(collection),
    async routerTime() {
      // Each router is picked three times in a row.
      const router = Math.floor(sent.requests++ / 3) % aheadMs.length;
      return { timeMs: EPOCH_MS + clock.now() + aheadMs[router]!, address: `router${router}:27017` };
    },
    ...changes(clock),
  };
  const monitor = new ClusterMonitor(probe, clock, ({ message }) => warnings.push(message));
  return { clock, monitor, sharded, warnings, sent };
}

describe('ClusterMonitor', () => {
  it.each([
    [[0, 0, 60_000], 'router2:27017 is 60.0 s ahead of'],
    [[-1_500], 'router0:27017 is 1.5 s behind'],
  ])('names the router whose clock differs from the shard: %j', async (aheadMs, text) => {
    const { monitor, warnings } = setUp(aheadMs);
    await monitor.watch('interlock');
    expect(warnings).toEqual([expect.stringContaining(text)]);
    expect(monitor.clockWarning).toBe(warnings[0]);
  });

  it('warns once each time that the clocks drift apart later', async () => {
    const aheadMs = [400, -400];
    const { clock, monitor, warnings } = setUp(aheadMs);
    await monitor.watch('interlock');
    const seen = [];
    for (const ms of [-400, 5_000, 0, 5_000]) {
      aheadMs[1] = ms;
      await clock.advance(30_000);
      seen.push([warnings.length, monitor.clockWarning !== undefined]);
    }
    expect(seen).toEqual([
      [0, false],
      [1, true],
      [1, false],
      [2, true],
    ]);
  });

  it('does not mistake slow responses for a difference', async () => {
    const { clock, monitor, warnings } = setUp([0], (local) => ({
      shardTimeMs: () => Promise.resolve(EPOCH_MS + local.now()).finally(() => sleep(local, 4_000)),
      routerTime: () =>
        sleep(local, 4_000).then(() => ({ timeMs: EPOCH_MS + local.now(), address: undefined })),
    }));
    await Promise.all([monitor.watch('interlock'), clock.advance(9_000)]);
    expect(warnings).toEqual([]);
  });

  it('warns once of each collection that is or becomes sharded', async () => {
    const { clock, monitor, sharded, warnings } = setUp([0]);
    sharded.add('jobs');
    await Promise.all([monitor.watch('interlock'), monitor.watch('jobs')]);
    expect([monitor.isSharded('interlock'), monitor.isSharded('jobs')]).toEqual([false, true]);
    sharded.add('interlock');
    await clock.advance(60_000);
    expect(monitor.isSharded('interlock')).toBe(true);
    expect(warnings).toEqual([
      expect.stringContaining('app.jobs is sharded'),
      expect.stringContaining('app.interlock is sharded'),
    ]);
  });

  it('reports a check that the server rejects once, and an outage not at all', async () => {
    const rejection = new BackendError('', 'denied', { cause: { code: 115, message: 'no explain' } });
    const { clock, monitor, warnings } = setUp([0], () => ({
      shardTimeMs: () => Promise.reject(new BackendError('no response', 'unknown')),
      isSharded: () => Promise.reject(rejection),
    }));
    await monitor.watch('interlock');
    await clock.advance(60_000);
    expect(warnings).toEqual([expect.stringContaining('Cannot check the MongoDB cluster (no explain)')]);
  });

  it('sends nothing after it has stopped', async () => {
    const { clock, monitor, sent } = setUp([0]);
    await monitor.watch('interlock');
    monitor.stop();
    await monitor.check();
    expect([sent.requests, clock.pendingTimers]).toEqual([1, 0]);
  });
});
