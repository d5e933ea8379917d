import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { granted } from '../../support/backends/claim-results.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { until } from '../../support/until.js';

const NODES = [0, 1, 2];
const VOTE = '{key}:vote';

describe('a release that is repeated because a majority was disconnected', () => {
  const fixture = new BackendFixture();
  let quorum: RedisQuorum;
  let wires: FaultProxy[];
  let backend: LockBackend;
  let grant: Grant;

  const votes = async () =>
    (await Promise.all(NODES.map((nth) => quorum.server(nth).call('GET', VOTE)))).filter(Boolean).length;
  const nodesThatAre = async (state: string) =>
    (await backend.nodes()).filter((node) => node.state === state).length;

  beforeEach(async () => {
    quorum = await RedisQuorum.start(3, ['--appendonly', 'yes']);
    wires = await Promise.all(NODES.map((nth) => FaultProxy.to(quorum.server(nth).port)));
    const nodes = wires.map(({ url }) => url);
    ({ backend } = await fixture.start(quorum.backend({ nodes, nodeTimeout: '2s' })));
    grant = granted(await backend.claim(fixture.claim({ key: 'key', ttlMs: 3_600_000, firm: true })));
    await until(async () => (await votes()) === 3, 'all votes');
  });

  afterEach(async () => {
    await fixture.stopAll();
    await Promise.all(wires.map((wire) => wire.stop()));
    await quorum.stop();
  });

  async function disconnect(cut: number[]): Promise<void> {
    for (const nth of cut) await wires[nth]!.refuse();
    await until(async () => (await nodesThatAre('down')) === cut.length, 'the outage');
  }

  it('returns gone if the holder had one vote and only one other node is back', async () => {
    for (const nth of [1, 2]) await quorum.server(nth).call('DEL', VOTE);
    await disconnect([1, 2]);
    await expect(backend.release(grant)).rejects.toMatchObject({ certainty: 'denied' });
    await wires[1]!.accept();
    await until(async () => (await nodesThatAre('up')) === 2, 'a majority');
    expect(await backend.release(grant)).toBe('gone');
  });

  it('does not confirm a lingering vote that has been removed since', async () => {
    await disconnect([1, 2]);
    await expect(backend.release(grant, 60_000)).rejects.toMatchObject({ certainty: 'denied' });
    await wires[0]!.refuse();
    await wires[1]!.accept();
    await until(async () => (await backend.nodes())[1]!.state === 'up', 'the second node');
    await expect(backend.release(grant, 60_000)).rejects.toMatchObject({ code: 'BACKEND_NO_QUORUM' });
    for (const nth of NODES) await quorum.server(nth).call('DEL', VOTE);
    await wires[0]!.accept();
    await until(async () => (await nodesThatAre('up')) === 2, 'a majority');
    expect(await backend.release(grant, 60_000)).toBe('gone');
  });

  describe.each([
    { name: 'two nodes', cut: [1, 2] },
    { name: 'all nodes', cut: NODES },
  ])('with $name disconnected', ({ cut }) => {
    it.each([
      { name: 'every vote', lost: [], result: 'released' },
      { name: 'a bare majority', lost: [2], result: 'released' },
      { name: 'one vote', lost: [1, 2], result: 'gone' },
      { name: 'no vote', lost: NODES, result: 'gone' },
    ])('returns $result if the holder had $name', async ({ lost, result }) => {
      for (const nth of lost) await quorum.server(nth).call('DEL', VOTE);
      await disconnect(cut);
      await expect(backend.release(grant)).rejects.toMatchObject({ certainty: 'denied' });
      await expect(backend.release(grant)).rejects.toMatchObject({ certainty: 'denied' });

      for (const nth of cut) await wires[nth]!.accept();
      await until(async () => (await nodesThatAre('up')) === 3 && (await votes()) === 0, 'the cleanup');
      expect(await backend.release(grant)).toBe(result);
    });
  });
});
