import { afterEach, describe, expect, it } from '@jest/globals';
import { Inject, Injectable, Logger, type ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, memory, type LockBackend } from 'nestjs-interlock';
import {
  BarrierService,
  CounterService,
  LatchModule,
  LatchService,
  latchServiceToken,
} from 'nestjs-interlock/latches';
import { LockTestingModule, ManualClock } from 'nestjs-interlock/testing';
import { failure } from '../support/failure.js';

const open: TestingModule[] = [];

async function boot(metadata: ModuleMetadata): Promise<TestingModule> {
  const app = await Test.createTestingModule(metadata).compile();
  open.push(app);
  return app.init();
}

afterEach(async () => {
  await Promise.all(open.splice(0).map((app) => app.close()));
});

@Injectable()
class Import {
  constructor(
    readonly latches: LatchService,
    readonly barriers: BarrierService,
    readonly counters: CounterService,
  ) {}
}

describe('LatchModule', () => {
  it('provides its services globally, on the lock server', async () => {
    const backend = memory();
    const imports = [LockModule.forRoot({ backend }), LatchModule.forRoot()];
    const [one, two] = [
      await boot({ imports, providers: [Import] }),
      await boot({ imports, providers: [Import] }),
    ];
    const { latches, barriers, counters } = one.get(Import);
    await latches.open('import', { count: 1 });
    expect(await two.get(Import).latches.countDown('import')).toBe(0);
    await latches.wait('import');
    expect(await barriers.wait('phase', { parties: 1 })).toEqual({ round: 1 });
    expect(await counters.next('invoice')).toBeLessThan(await two.get(CounterService).next('invoice'));
  });

  it('uses the named lock service', async () => {
    @Injectable()
    class Far {
      constructor(@Inject(latchServiceToken('far')) readonly latches: LatchService) {}
    }
    const app = await boot({
      imports: [
        LockModule.forRoot(),
        LockModule.forRoot({ name: 'far' }),
        LatchModule.forRoot(),
        LatchModule.forRoot({ locks: 'far' }),
      ],
      providers: [Far, Import],
    });
    await app.get(Far).latches.open('import', { count: 1 });
    expect(await app.get(Import).latches.inspect('import')).toBeNull();
  });

  it('works with the testing module', async () => {
    const app = await boot({ imports: [LockTestingModule.passThrough(), LatchModule.forRoot()] });
    await app.get(LatchService).open('import', { count: 1 });
    expect(await app.get(LatchService).countDown('import')).toBe(0);
  });

  it('fails startup on a backend without latches', async () => {
    Logger.overrideLogger(false);
    const backend: LockBackend = Object.assign(Object.create(memory()) as LockBackend, { link: undefined });
    const app = await Test.createTestingModule({
      imports: [LockModule.forRoot({ backend }), LatchModule.forRoot()],
    }).compile();
    expect(await failure(app.init())).toMatchObject({
      name: 'LockConfigurationError',
      message: expect.stringMatching(
        /^Latches, barriers and counters are not supported by the backend "memory"/,
      ),
    });
    await app.close();
  });

  it('rejects unknown options', () => {
    expect(() => LatchModule.forRoot({ name: 'far' } as never)).toThrow(/^There is no option "name" of/);
  });

  it('leaves no timers after waits', async () => {
    const clock = new ManualClock();
    const app = await boot({
      imports: [LockModule.forRoot({ clock }), LatchModule.forRoot()],
      providers: [Import],
    });
    const { latches, barriers } = app.get(Import);
    await latches.open('import', { count: 1 });
    const waits = [
      latches.wait('import', { timeout: '1m' }),
      failure(latches.wait('other', { timeout: '1s' })),
      failure(barriers.wait('phase', { parties: 2, timeout: '1m' })),
    ];
    await clock.advance(2_000);
    await latches.countDown('import');
    await Promise.all(waits.slice(0, 2));
    await app.close();
    await waits[2];
    await clock.settle();
    expect(clock.pendingTimers).toBe(0);
  });
});
