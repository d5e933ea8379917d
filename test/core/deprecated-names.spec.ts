import { describe, expect, it } from '@jest/globals';
import * as root from 'nestjs-interlock';
import { BackendError, isGrant, type BackendContext, type Claim } from 'nestjs-interlock/backend';
import { contractCases, describeLockBackend, ManualClock } from 'nestjs-interlock/testing';
import { CollectingRunner } from '../testing/collecting-runner.js';

const { LockService, MemoryServer, memory } = root;

/** A backend as a third party writes it, with the required methods of `inner` and the given optional ones. */
function ownBackend(inner: root.LockBackend, members: Partial<root.LockBackend>): root.LockBackend {
  return {
    traits: inner.traits,
    start: (context) => inner.start(context),
    claim: (claim) => inner.claim(claim),
    abandon: (claim) => inner.abandon(claim),
    renew: (grants) => inner.renew(grants),
    release: (...args) => inner.release(...args),
    inspect: (key) => inner.inspect(key),
    list: (prefix) => inner.list(prefix),
    evict: (key) => inner.evict(key),
    nodes: () => inner.nodes(),
    stop: () => inner.stop(),
    ...members,
  };
}

describe('a deprecated name and its replacement', () => {
  it('are the same values in the root and in the backend entry point', () => {
    expect(root.BackendError).toBe(BackendError);
    expect(root.isGrant).toBe(isGrant);
  });

  it.each(['said', 'serverMessage'])('both give the server message passed as %s', (name) => {
    const error = new BackendError('Refused.', 'denied', { [name]: 'READONLY' });
    expect([error.said, error.serverMessage]).toEqual(['READONLY', 'READONLY']);
  });

  it.each(['turns', 'localHandoff'])('validate the option under the name given: %s', (name) => {
    expect(() => new LockService(memory(), { [name]: '50ms' })).not.toThrow();
    expect(() => new LockService(memory(), { [name]: 'soon' })).toThrow(name);
  });

  it.each(['stay', 'heartbeatWaiters'])('select the heartbeat cases of the contract with %s', (name) => {
    const count = (more: object) =>
      contractCases.filter((one) => one.appliesTo({ ...memory().traits, ...more })).length;
    expect(count({ [name]: true })).toBeGreaterThan(count({}));
  });

  it.each(['sideBySide', 'concurrency'])(
    "let a contract case ignore other cases' keys with %s",
    async (name) => {
      const runner = new CollectingRunner();
      describeLockBackend('memory', {
        runner,
        traits: { ...memory().traits, heartbeatWaiters: true },
        create: () => memory(),
        leftovers: async () => ['a key of another case'],
        [name]: 2,
      });
      const results = await runner.run((title) => title.includes('has the declared traits'));
      expect(results.map(({ error }) => error)).toEqual([undefined]);
    },
  );

  it.each(['sideBySide', 'maxConcurrency'])('limit the requests in flight with %s', async (name) => {
    const inner = memory();
    const claims = { inFlight: 0, peak: 0 };
    const claim = async (request: Claim) => {
      claims.peak = Math.max(claims.peak, ++claims.inFlight);
      await new Promise(setImmediate);
      claims.inFlight--;
      return inner.claim(request);
    };
    const locks = new LockService(ownBackend(inner, { traits: { ...inner.traits, [name]: 3 }, claim }));
    await Promise.all(Array.from({ length: 10 }, (_, n) => locks.using(`k${n}`, () => n)));
    expect(claims.peak).toBeLessThanOrEqual(3);
    await locks.stop();
  });

  it('cannot both be set', () => {
    expect(() => new LockService(memory(), { turns: 5, localHandoff: 5 })).toThrow('both are set');
  });

  it.each(['stay', 'heartbeatWaiters'])('send the heartbeats of waiters through %s', async (name) => {
    const clock = new ManualClock();
    const inner = memory({ server: new MemoryServer({ clock }) });
    const keys: string[] = [];
    const heartbeat = (claims: readonly Claim[]) => {
      keys.push(...claims.map(({ key }) => key));
      return inner.heartbeatWaiters!(claims);
    };
    const locks = new LockService(ownBackend(inner, { [name]: heartbeat }), { clock });
    const held = await locks.acquire('k');
    const other = new LockService(ownBackend(inner, { [name]: heartbeat }), { clock });
    const waiting = other.acquire('k', { wait: '1m' });
    await clock.advance(5_000);
    expect(keys).toContainEqual(expect.stringContaining('k'));
    await held.release();
    await clock.advance(1_000);
    await (await waiting).release();
    await Promise.all([locks.stop(), other.stop()]);
  });

  it.each(['doubt', 'revalidate'] as const)('renew held locks at once through %s', async (name) => {
    const clock = new ManualClock();
    const inner = memory({ server: new MemoryServer({ clock }) });
    let context: BackendContext | undefined;
    let renewals = 0;
    const backend = ownBackend(inner, {
      start: (given) => inner.start((context = given as BackendContext)),
      renew: (grants) => {
        renewals++;
        return inner.renew(grants);
      },
    });
    const locks = new LockService(backend, { clock });
    await locks.acquire('k');
    await clock.advance(1_000);
    expect(renewals).toBe(0);
    context?.[name]();
    await clock.advance(1_000);
    expect(renewals).toBe(1);
    await locks.stop();
  });
});
