import { describe, expect, it } from '@jest/globals';
import type { ActorPool } from './actor-pool.js';
import type { Resource } from './resource.js';
import { RunContext } from './run-context.js';
import type { StarvationMonitor } from './starvation-monitor.js';
import { checkInvariants } from './invariant-checker.js';
import type { Topology } from './topology.js';

const resource = { client: { ask: async () => ({ value: 0, writes: 0 }) } } as unknown as Resource;

function contextOf(starvedMs = 0): RunContext {
  const topology = { pids: () => [] } as unknown as Topology;
  const starvation = { stolenMs: () => starvedMs } as unknown as StarvationMonitor;
  return new RunContext(topology, { library: 'interlock' } as ActorPool, starvation, 'run', 0, 1);
}

/** Checks a holder whose lease ends at 1,000 ms and that starts its release at `atMs` without a loss notification. */
async function violationsOf(
  release: { atMs: number; answer: boolean },
  frozen?: [number, number],
): Promise<string[]> {
  const ctx = contextOf();
  const { history } = ctx;
  const lock = { id: 'a', key: 'run:key', fence: '1', ttlMs: 1_000 };
  const { atMs, answer } = release;
  history.record('one', { ...lock, log: 'proof', sentMs: 0, heardMs: 1 });
  history.record('one', { ...lock, log: 'granted', invMs: 0, retMs: 1, waitMs: 0 });
  if (frozen) history.pauses.push({ actor: 'one', fromMs: frozen[0], toMs: frozen[1] });
  history.record('one', { log: 'releasing', id: 'a', atMs });
  history.record('one', { log: 'released', id: 'a', invMs: atMs, retMs: atMs + 1, answer });
  await checkInvariants(ctx, resource);
  return ctx.violations.map(({ invariant }) => invariant);
}

describe('a lock loss that only the release can report', () => {
  it('is timely if the holder was paused until just before the release', async () => {
    expect(await violationsOf({ atMs: 1_201, answer: false }, [2, 1_200])).toEqual([]);
  });

  it('is late if the holder resumed well before the release', async () => {
    expect(await violationsOf({ atMs: 1_500, answer: false }, [2, 1_200])).toEqual(['I3']);
  });

  it('is late if the holder was never paused', async () => {
    expect(await violationsOf({ atMs: 1_001, answer: false })).toEqual(['I3']);
  });

  it('is missed if the release reports success', async () => {
    expect(await violationsOf({ atMs: 1_201, answer: true }, [2, 1_200])).toEqual(['I3']);
  });
});

describe('a run on a starved machine', () => {
  const lock = { id: 'a', key: 'run:key', fence: '1', ttlMs: 1_000 };

  it('fails if concurrent callers get the same fencing token', async () => {
    const ctx = contextOf(5_000);
    ctx.history.record('one', { ...lock, log: 'granted', invMs: 0, retMs: 1, waitMs: 0 });
    ctx.history.record('two', { ...lock, id: 'b', log: 'granted', invMs: 0, retMs: 2, waitMs: 0 });
    await checkInvariants(ctx, resource);
    expect(ctx.violations).toContainEqual({ invariant: 'I1', text: 'run:key: fence 1 after 1' });
  });

  it.each([
    ['fails if a lock is gone before its expiry', 500, [{ invariant: 'I6', text: expect.any(String) }]],
    ['may let a lock expire', 1_500, []],
  ])('%s', (_, atMs, expected) => {
    const ctx = contextOf(5_000);
    ctx.history.record('one', { ...lock, log: 'proof', sentMs: 0, heardMs: 1 });
    ctx.history.record('one', { ...lock, log: 'granted', invMs: 0, retMs: 1, waitMs: 0 });
    ctx.history.record('one', { log: 'lost', id: 'a', atMs, reason: 'gone' });
    ctx.failUnlessStarved('I6', 'the lock was lost', [], 0);
    expect(ctx.violations).toEqual(expected);
  });
});
