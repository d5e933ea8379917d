import { describe, expect, it } from '@jest/globals';
import type { Company } from './company.js';
import type { Resource } from './resource.js';
import { Stage } from './stage.js';
import type { Starvation } from './starvation.js';
import { judge } from './verdict.js';
import type { World } from './world.js';

/** What is said of one whose lease ends at 1,000 ms, and who begins his release at `atMs` without having heard of a loss. */
async function blamesOf(
  release: { atMs: number; answer: boolean },
  frozen?: [number, number],
): Promise<string[]> {
  const world = { pids: () => [] } as unknown as World;
  const starvation = { stolenMs: () => 0 } as unknown as Starvation;
  const resource = { client: { ask: async () => ({ value: 0, writes: 0 }) } } as unknown as Resource;
  const stage = new Stage(world, { library: 'interlock' } as Company, starvation, 'run', 0, 1);
  const { history } = stage;
  const lock = { id: 'a', key: 'run:key', fence: '1', ttlMs: 1_000 };
  const { atMs, answer } = release;
  history.take('one', { ...lock, log: 'proof', sentMs: 0, heardMs: 1 });
  history.take('one', { ...lock, log: 'granted', invMs: 0, retMs: 1, waitMs: 0 });
  if (frozen) history.pauses.push({ actor: 'one', fromMs: frozen[0], toMs: frozen[1] });
  history.take('one', { log: 'releasing', id: 'a', atMs });
  history.take('one', { log: 'released', id: 'a', invMs: atMs, retMs: atMs + 1, answer });
  await judge(stage, resource);
  return stage.blames.map(({ invariant }) => invariant);
}

describe('a holder who hears of his loss from nothing but his release', () => {
  it('was told in time when he was frozen until just before it', async () => {
    expect(await blamesOf({ atMs: 1_201, answer: false }, [2, 1_200])).toEqual([]);
  });

  it('was told too late when he ran for a while before it', async () => {
    expect(await blamesOf({ atMs: 1_500, answer: false }, [2, 1_200])).toEqual(['I3']);
  });

  it('was told too late when he was never frozen', async () => {
    expect(await blamesOf({ atMs: 1_001, answer: false })).toEqual(['I3']);
  });

  it('was not told when the release says that he had it', async () => {
    expect(await blamesOf({ atMs: 1_201, answer: true }, [2, 1_200])).toEqual(['I3']);
  });
});
