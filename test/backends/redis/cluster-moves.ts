import { expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Claim, Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import type { BackendFixture, Client } from '../../support/backends/backend-fixture.js';
import type { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import type { RedisServer } from '../../support/servers/redis-server.js';
import { busy, granted, listenTo, until, untilWoken, waitFor } from '../../support/backends/redis-fixture.js';

export const modes = [
  { mode: 'exclusive' },
  { mode: 'shared' },
  { mode: 'permits', take: 2, of: 3 },
] as const satisfies readonly Partial<Claim>[];

/** Slot migration and failover tests, shared by both drivers. */
export function testMoves(
  fixture: BackendFixture,
  topology: () => RedisClusterTopology,
  connect: () => Promise<Client>,
): void {
  it('follows a migrated slot in every operation', async () => {
    const { backend } = await connect();
    for (const claimOptions of modes) {
      const slot = await topology().slotOf('{trial:key}');
      const move = async (): Promise<void> => {
        const from = await topology().primaryOf(slot);
        const [to] = (await topology().primaries()).filter((server) => server !== from);
        await topology().moveSlot(slot, to!);
      };
      const grant = await granted(backend, fixture.claim(claimOptions));
      await move();
      expect(await backend.renew([grant])).toEqual(['renewed']);
      await move();
      expect((await backend.inspect('trial:key'))?.holders).toHaveLength(1);
      await move();
      const waiter = fixture.claim({ queue: true });
      const place = await busy(backend, waiter);
      const listener = listenTo(place);
      await move();
      expect(await backend.release(grant)).toBe('released');
      await untilWoken(listener);
      const next = (await place.retry()) as Grant;
      expect(next.fence).toBeGreaterThan(grant.fence);
      await move();
      await backend.abandon(waiter);
      expect(await backend.inspect('trial:key')).toBeNull();
    }
  });

  it.each(modes)('never reports a migrating $mode lock as lost or free', async (claimOptions) => {
    const { backend } = await connect();
    const grant = await granted(backend, fixture.claim({ ...claimOptions, key: 'trial:moving' }));
    const slot = await topology().slotOf('{trial:moving}');
    const from = await topology().primaryOf(slot);
    const [to] = (await topology().primaries()).filter((server) => server !== from);
    const move = await topology().beginMove(slot, to!);
    const names = (await from.call('CLUSTER', 'GETKEYSINSLOT', slot, 100)) as string[];
    for (const name of [undefined, ...names]) {
      if (name) await move.moveKeys([name]);
      const outcome = await backend.renew([grant]).catch(() => ['unknown']);
      expect(outcome).not.toEqual(['gone']);
      const rival = fixture.claim({ key: 'trial:moving' });
      const answer = await backend.claim(rival).catch((error: unknown) => error);
      expect(answer).not.toHaveProperty('fence');
      if (answer instanceof Error) expect(answer.name).toBe('BackendError');
      const seen = await backend.inspect('trial:moving').catch((error: unknown) => error);
      expect(seen).not.toBeNull();
    }
    await move.finish();
    expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(await backend.release(grant)).toBe('released');
    await granted(backend, fixture.claim({ key: 'trial:moving' }));
  });

  it('loads the scripts on a promoted primary', async () => {
    const { backend, doubts } = await connect();
    const grant = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    const listener = listenTo(place);
    const before = await topology().primaryOf('{trial:key}');
    await before.call('WAIT', 1, 1000);
    await topology().failOver(before);
    expect(await backend.renew([grant])).toEqual(['renewed']);
    await until(() => doubts.includes(undefined), 'the doubt');
    await until(() => listener.hints > 0, 'a notification for the waiter');
    expect(await backend.release(grant)).toBe('released');
    const next = (await place.retry()) as Grant;
    expect(next.fence).toBeGreaterThan(grant.fence);
  });

  it('continues on the replica of a dead primary', async () => {
    const { backend, doubts } = await connect();
    const victim = await topology().primaryOf('{trial:key}');
    const replica = await topology().replicaOf(victim);
    const grant = await granted(backend, fixture.claim());
    const next = waitForThroughErrors(backend, fixture.claim({ queue: true }));
    await victim.call('WAIT', 1, 1000);
    await victim.kill();
    await topology().untilPromoted(replica);
    await until(() => doubts.includes(undefined), 'the doubt');
    await until(
      async () => (await backend.release(grant).catch(() => 'failed')) === 'released',
      'the release',
    );
    expect((await next).fence).toBeGreaterThan(grant.fence);
  });

  it('leaves a paused primary after a failover', async () => {
    const { backend } = await connect();
    const victim = await topology().primaryOf('{trial:key}');
    const replica = await topology().replicaOf(victim);
    const grant = await granted(backend, fixture.claim());
    await victim.call('WAIT', 1, 1000);
    victim.freeze();
    await topology().untilPromoted(replica);
    const renewed = async (): Promise<boolean> => {
      const silence = sleep(200, ['unknown']);
      return (await Promise.race([backend.renew([grant]).catch(() => ['failed']), silence]))[0] === 'renewed';
    };
    await until(renewed, 'a renewal by the new primary');
  });

  it('receives notifications through other nodes when one stops delivering', async () => {
    const { backend } = await connect();
    const holder = await granted(backend, fixture.claim());
    const listener = listenTo(await busy(backend, fixture.claim({ queue: true })));
    const listening = async (): Promise<RedisServer[]> => {
      const found: RedisServer[] = [];
      for (const server of topology().servers) {
        if (!server.alive) continue;
        const channels = (await server.call('PUBSUB', 'CHANNELS', '*')) as string[];
        if (channels.length > 0) found.push(server);
      }
      return found;
    };
    const [first] = await listening();
    expect(await first!.call('CLIENT', 'KILL', 'TYPE', 'pubsub')).toBeGreaterThan(0);
    const { hints } = listener;
    await backend.release(holder);
    await until(() => listener.hints > hints, 'a hint over the others');
  });
}

/** Retries after any error, like the core. */
async function waitForThroughErrors(backend: LockBackend, claim: Claim): Promise<Grant> {
  for (;;) {
    try {
      return await waitFor(backend, claim);
    } catch {
      await sleep(50);
    }
  }
}
