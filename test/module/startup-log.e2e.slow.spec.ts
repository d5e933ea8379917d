import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { ModuleRef } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  LeaderOnly,
  LeaderService,
  LockModule,
  LockService,
  lockServiceToken,
  memory,
  MemoryServer,
  type LockBackend,
  type LockModuleExtras,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { BarrierService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { BackendError, ManualClock, passThroughLocks } from 'nestjs-interlock/testing';
import { recordLog } from '../support/apps/log-recorder.js';
import { changed } from '../support/apps/rig.js';
import { Gate } from '../support/gate.js';

const lines = recordLog();
const startupLines = (): string[] => lines.log.filter((line) => line.startsWith('Locks use'));

let app: TestingModule;
afterEach(() => app.close());

function remote(methods: Partial<LockBackend>): LockBackend {
  const backend = memory();
  return changed(backend, { traits: { ...backend.traits, name: 'custom', remote: true }, ...methods });
}

async function start(...modules: readonly (LockModuleOptions & LockModuleExtras)[]): Promise<void> {
  app = await Test.createTestingModule({ imports: modules.map((one) => LockModule.forRoot(one)) }).compile();
  await app.init();
}

describe('the startup line', () => {
  it('names what the instances of each lock service must agree on', async () => {
    const backend = remote({ describeServers: () => ({ addresses: ['a:1', '[::1]:2'], database: 'shop' }) });
    await start({ identity: 'me' }, { name: 'billing', backend, prefix: 'eu', identity: 'me' });

    expect(startupLines().sort()).toEqual([
      'Locks use custom at a:1, [::1]:2, database "shop"; prefix "eu"; identity "me"; tracked transaction libraries: none.',
      'Locks use memory (this process only); prefix "interlock"; identity "me"; tracked transaction libraries: none.',
    ]);
  });

  it.each([
    [{}, '; scheduled methods that run on every instance: Mails.remind, Mails.flush, Mails.warm.'],
    [{ cronJobs: false, timeouts: false }, '; scheduled methods that run on every instance: Mails.flush.'],
    [undefined, '.'],
  ])('names the unguarded methods that a scheduler with the options %j calls', async (options, ending) => {
    class Base {
      @Timeout(3_600_000)
      warm(): void {}
    }
    class Mails extends Base {
      @Cron('0 3 1 1 *')
      remind(): void {}

      @Interval(3_600_000)
      flush(): void {}

      @Cron('0 3 1 1 *', { disabled: true })
      disabled(): void {}

      @Cron('0 3 1 1 *')
      @LeaderOnly()
      async guarded(): Promise<void> {}
    }
    const imports = [LockModule.forRoot(), ...(options ? [ScheduleModule.forRoot(options)] : [])];
    app = await Test.createTestingModule({ imports, providers: [Mails] }).compile();
    await app.init();
    expect([startupLines().map((line) => line.split('libraries: none')[1]), lines.warn]).toEqual([
      [ending],
      [],
    ]);
  });

  it.each([
    'custom://app:s3cret@host:1',
    'app:s3cret@host:1',
    'custom://app:s3cret',
    'host:1?token=s3cret',
    'host:1?s3cret',
    'host=db password=s3cret',
  ])('withholds the address %s of a custom backend', async (address) => {
    await start({
      prefix: 'shop',
      backend: remote({ describeServers: () => ({ addresses: [address], database: address }) }),
    });
    expect(startupLines()).toEqual([expect.stringContaining('Locks use custom at ***, database "***";')]);
  });

  it('has no address while the server is absent', async () => {
    const backend = remote({
      start: () => Promise.reject(new BackendError('refused', 'unknown')),
      describeServers: () => ({ addresses: ['a:1'] }),
    });
    await start({ backend, prefix: 'shop', startWithoutServer: true });
    expect(startupLines()).toEqual([expect.stringContaining('Locks use custom (not connected yet);')]);
  });

  it('is left out if a test has replaced the service', async () => {
    const builder = Test.createTestingModule({ imports: [LockModule.forRoot()] });
    app = await builder.overrideProvider(lockServiceToken()).useValue(passThroughLocks()).compile();
    await app.init();
    expect(startupLines()).toEqual([]);
  });
});

describe('a wait during startup', () => {
  type Wait = (modules: ModuleRef, signal: AbortSignal) => Promise<unknown>;
  const get = <T>(modules: ModuleRef, type: abstract new (...args: never[]) => T): T =>
    modules.get(type, { strict: false });

  /** Starts an application that waits in a bootstrap hook, beside an instance that holds two locks. */
  async function startWaiting(wait: Wait): Promise<{ clock: ManualClock; finish: () => Promise<void> }> {
    const clock = new ManualClock();
    const server = new MemoryServer({ clock });
    const other = new LockService(memory({ server }), { clock, identity: 'other' });
    const lease = await other.acquire(['migrate', 'leader:default']);
    const end = new AbortController();
    const hook = (modules: ModuleRef): object => ({
      onApplicationBootstrap: () => wait(modules, end.signal).catch(() => undefined),
    });
    const features = [QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
    app = await Test.createTestingModule({
      imports: [LockModule.forRoot({ clock, backend: memory({ server }), wait: '1h' }), ...features],
      providers: [{ provide: 'hook', inject: [ModuleRef], useFactory: hook }],
    }).compile();
    const starting = app.init();
    await clock.settle();
    const finish = async (): Promise<void> => {
      end.abort();
      await starting;
      await lease.release();
      await other.stop();
    };
    return { clock, finish };
  }

  it.each<[string, Wait]>([
    [
      'the lock "migrate" (held by other)',
      (all, signal) => get(all, LockService).acquire('migrate', { signal }),
    ],
    ['the leadership of "default"', (all, signal) => get(all, LeaderService).waitForLeadership({ signal })],
    ['the signal "go"', (all, signal) => get(all, SignalService).wait('go', { signal })],
    ['the latch "seed"', (all, signal) => get(all, LatchService).wait('seed', { signal })],
    ['the barrier "all"', (all, signal) => get(all, BarrierService).wait('all', { parties: 2, signal })],
    ['a message of the queue q', (all, signal) => get(all, QueueService).take('q', { wait: '1h', signal })],
  ])('for %s is logged after 3 s, and every 30 s', async (what, wait) => {
    const { clock, finish } = await startWaiting(wait);
    await clock.advance(2_900);
    expect(lines.warn).toEqual([]);

    await clock.advance(31_000);
    await finish();
    expect(lines.warn.filter((line) => line.startsWith('Startup'))).toEqual(
      [3, 33].map((seconds) => `Startup has been waiting ${seconds} s for ${what}.`),
    );
  });

  it('by many callers is one line', async () => {
    const { clock, finish } = await startWaiting((all, signal) =>
      Promise.all(Array.from({ length: 20 }, () => get(all, LockService).acquire('migrate', { signal }))),
    );
    await clock.advance(10_000);
    await finish();
    expect(lines.warn).toEqual(['Startup has been waiting 3 s for the lock "migrate" (held by other).']);
  });

  it('is not logged if the startup ends without it', async () => {
    const { clock, finish } = await startWaiting(async (all, signal) => {
      get(all, LockService)
        .acquire('migrate', { signal })
        .catch(() => undefined);
    });
    await clock.advance(10_000);
    await finish();
    expect(lines.warn).toEqual([]);
  });

  it('for a server that does not respond is logged', async () => {
    const clock = new ManualClock();
    const responds = new Gate();
    const inner = memory();
    const backend = changed(inner, { start: (context) => responds.opened.then(() => inner.start(context)) });
    const starting = start({ clock, backend });
    while (lines.warn.length === 0 && clock.now() < 9_000) await clock.advance(100);
    responds.open();
    await starting;
    expect(lines.warn).toEqual([
      'Startup has been waiting 3 s for the connection to the lock server (memory).',
    ]);
  });

  it('for the factory of the options is logged', async () => {
    const options = new Gate<LockModuleOptions>();
    const called = new Gate();
    const useFactory = (): Promise<LockModuleOptions> => {
      jest.useFakeTimers({ doNotFake: ['nextTick'] });
      called.open();
      return options.opened;
    };
    const compiling = Test.createTestingModule({
      imports: [LockModule.forRootAsync({ useFactory })],
    }).compile();
    await called.opened;
    await jest.advanceTimersByTimeAsync(4_000);
    jest.useRealTimers();
    options.open({});
    app = await compiling;
    expect(lines.warn).toEqual([
      expect.stringMatching(/waiting \d s for the factory of LockModule.forRootAsync/),
    ]);
  });
});
