import { getEventListeners } from 'node:events';
import { describe, expect, it } from '@jest/globals';
import { Controller, Injectable, Post } from '@nestjs/common';
import { currentLease, Locked, LockLostError, OncePerKey } from 'nestjs-interlock';
import { connectable, defer, lastValueFrom, Observable, of, Subject, take } from 'rxjs';
import { callAsConsumer } from '../../../lib/nest/methods/observable-results.js';
import { Gate } from '../../support/gate.js';
import { guardedApp, turns } from '../../support/apps/guarded-app.js';

/** Starts at once and does not replay, like `ClientProxy.emit()`. */
function emit(source: Observable<string>): Observable<string> {
  const result = connectable(source, { connector: () => new Subject(), resetOnDisconnect: false });
  result.connect();
  return result;
}

/** These methods declare no return type. */
@Injectable()
class Shop {
  readonly calls: string[] = [];
  source: Observable<string> = of('sold');
  sold = false;

  @Locked('k')
  sell() {
    if (this.sold) throw new Error('sold out');
    return new Observable<string>((subscriber) => {
      this.sold = true;
      subscriber.next('sold');
      subscriber.complete();
    });
  }

  before: Promise<void> = Promise.resolve();

  @Locked('k')
  async later() {
    this.calls.push(currentLease()?.key ?? 'unlocked');
    await this.before;
    return this.source;
  }

  @Locked('k', { atMost: '1s' })
  async limited() {
    this.calls.push('limited');
    await this.before;
    return this.source;
  }

  @OncePerKey('k', { within: '1h' })
  @Locked('k')
  async announce() {
    this.calls.push('announced');
    return emit(this.source);
  }

  @Locked('k')
  watch() {
    this.calls.push(currentLease()?.key ?? 'unlocked');
    return this.source;
  }
}

@Controller()
class ShopController {
  constructor(private readonly shop: Shop) {}

  @Post('seats')
  @Locked('k', { reentrant: false })
  sell() {
    if (this.shop.sold) throw new Error('sold out');
    return new Observable<string>((subscriber) => {
      this.shop.sold = true;
      subscriber.next('sold');
      subscriber.complete();
    });
  }
}

/** Calls a method as a handler, and resolves with the Observable to which the caller of a handler subscribes. */
async function handle(
  shop: Shop,
  method: 'sell' | 'watch' | 'later' | 'limited',
): Promise<Observable<string>> {
  return (await callAsConsumer(`Shop.${method}`, () => shop[method]())) as Observable<string>;
}

describe("a handler's undeclared Observable", () => {
  it('runs under the lock that was held when it was created', async () => {
    const { app } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const buy = async (): Promise<string> => lastValueFrom(await handle(shop, 'sell'));
    const results = await Promise.allSettled([buy(), buy(), buy()]);
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected', 'rejected']);
  });

  it('adds one listener to an enclosing lock for any number of calls', async () => {
    const { app, locks, clock } = await guardedApp({ providers: [Shop] }, { reentrant: true });
    const shop = app.get(Shop);
    await locks.using('k', async ({ signal }) => {
      for (let call = 0; call < 20; call++) await handle(shop, 'watch');
      expect(getEventListeners(signal, 'abort')).toHaveLength(1);
      await clock.advance(1_000);
      expect(getEventListeners(signal, 'abort')).toEqual([]);
    });
  });

  it('lets its work reenter that lock', async () => {
    const { app, locks } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    shop.source = defer(() =>
      locks.using('k', { wait: 0 }, ({ fence }) => `${currentLease()?.key} ${fence}`),
    );
    expect(await lastValueFrom(await handle(shop, 'watch'))).toBe('k 1');
  });

  it('keeps the lock when returned by an HTTP handler', async () => {
    const { app } = await guardedApp({ providers: [Shop], controllers: [ShopController] });
    await app.listen(0, '127.0.0.1');
    const url = `${await app.getUrl()}/seats`;
    const buy = async (): Promise<string> => (await fetch(url, { method: 'POST' })).statusText;
    expect((await Promise.all([buy(), buy(), buy()])).sort()).toEqual([
      'Created',
      'Internal Server Error',
      'Internal Server Error',
    ]);
  });

  it('releases the lock on completion, error or unsubscription', async () => {
    const { app, other } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const isFree = async (): Promise<boolean> => (await (await other.tryAcquire('k'))?.release()) ?? false;
    for (const end of ['complete', 'error', 'unsubscribe'] as const) {
      const source = new Subject<string>();
      shop.source = source;
      const subscription = (await handle(shop, 'watch')).subscribe({ error: () => undefined });
      expect(await isFree()).toBe(false);
      if (end === 'complete') source.complete();
      if (end === 'error') source.error(new Error('planned'));
      if (end === 'unsubscribe') subscription.unsubscribe();
      await turns();
      expect(await isFree()).toBe(true);
    }
    shop.source = of('a', 'b');
    expect(await lastValueFrom((await handle(shop, 'watch')).pipe(take(1)))).toBe('a');
    await turns();
    expect(await isFree()).toBe(true);
  });

  it('fails a further subscriber, and does not repeat the call', async () => {
    const { app } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const stream = await handle(shop, 'watch');
    expect(await lastValueFrom(stream)).toBe('sold');
    await expect(lastValueFrom(stream)).rejects.toThrow(/Shop.watch did not run .* declare the return type/);
    expect(shop.calls).toEqual(['k']);
  });

  it('releases the lock after a second without subscribers, and fails a late one', async () => {
    const { app, clock, locks } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const stream = await handle(shop, 'watch');
    await clock.advance(999);
    expect(locks.gauges.held).toBe(1);
    await clock.advance(1);
    expect(locks.gauges.held).toBe(0);
    await expect(lastValueFrom(stream)).rejects.toThrow('Shop.watch did not run for this subscriber');
    expect(shop.calls).toEqual(['k']);
  });

  it('does not run under a lock that was lost before the method returned', async () => {
    const { app, clock, locks } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const gate = new Gate();
    shop.before = gate.opened;
    shop.source = defer(() => of(String(shop.calls.push('subscribed'))));
    const stream = handle(shop, 'later');
    await turns();
    await locks.forceRelease('k');
    await clock.settle();
    gate.open();
    await expect(lastValueFrom(await stream)).rejects.toThrow(LockLostError);
    expect(shop.calls).toEqual(['k']);
  });

  it('does not repeat a call that has exceeded its atMost', async () => {
    const { app, clock } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const gate = new Gate();
    shop.before = gate.opened;
    const stream = handle(shop, 'limited');
    await turns();
    await clock.advance(1_000);
    gate.open();
    expect([await lastValueFrom(await stream), shop.calls]).toEqual(['sold', ['limited']]);
  });

  it.each([
    ['complete', 'done'],
    ['error', undefined],
  ] as const)('follows a connectable one without a subscriber, and takes %s as %s', async (end, state) => {
    const { app, clock, locks } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const broker = (shop.source = new Subject<string>());
    await shop.announce();
    await clock.advance(5_000);
    expect(locks.gauges.held).toBe(2);
    broker[end](new Error('planned'));
    await clock.settle();
    expect([locks.gauges.held, (await locks.inspectOnce('k'))?.state]).toEqual([0, state]);
    await locks.clearOnce('k');
  });

  it('gives a late subscriber the value of a connectable one, and never repeats its call', async () => {
    const { app, clock, locks } = await guardedApp({ providers: [Shop] });
    const shop = app.get(Shop);
    const broker = (shop.source = new Subject<string>());
    const result = await shop.announce();
    broker.next('sent');
    broker.complete();
    await clock.advance(5_000);
    expect(await lastValueFrom(result)).toBe('sent');
    expect([await lastValueFrom(result, { defaultValue: 'nothing' }), shop.calls]).toEqual([
      'nothing',
      ['announced'],
    ]);
    await locks.clearOnce('k');
  });

  it('stops waiting for a subscriber when its lock is lost', async () => {
    const { app, clock, locks } = await guardedApp({ providers: [Shop] });
    const stream = await handle(app.get(Shop), 'watch');
    await locks.forceRelease('k');
    await clock.settle();
    expect(locks.gauges.held).toBe(0);
    await expect(lastValueFrom(stream)).rejects.toThrow(LockLostError);
  });
});
