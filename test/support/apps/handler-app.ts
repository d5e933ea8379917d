import { afterEach, beforeEach, jest } from '@jest/globals';
import { Logger, type ModuleMetadata, type Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockService, memory, type LockEvent, type LockModuleOptions } from 'nestjs-interlock';
import { QueueModule, QueueService, type QueueSettings } from 'nestjs-interlock/queues';
import { SignalModule } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { MemoryServer } from '../../../lib/backends/memory/index.js';

interface Options extends LockModuleOptions, Pick<ModuleMetadata, 'imports'> {
  readonly queues?: QueueSettings;
}

/** Starts applications with queues and signals. Each test gets one memory server and one manual clock for them. */
export class HandlerApps {
  clock!: ManualClock;
  warnings: string[] = [];
  private server!: MemoryServer;
  private readonly apps: { close(): Promise<void> }[] = [];

  constructor() {
    beforeEach(() => {
      this.clock = new ManualClock();
      this.server = new MemoryServer({ clock: this.clock });
      this.warnings = [];
      jest
        .spyOn(Logger.prototype, 'warn')
        .mockImplementation((line) => void this.warnings.push(String(line)));
    });
    afterEach(async () => {
      jest.restoreAllMocks();
      for (const app of this.apps.splice(0)) await this.finish(app.close());
    });
  }

  get log(): string {
    return this.warnings.join('\n');
  }

  async start(providers: Provider[] = [], options: Options = {}) {
    const { clock, server } = this;
    const { queues, imports = [QueueModule.forRoot(queues), SignalModule.forRoot()], ...settings } = options;
    const app = await Test.createTestingModule({
      imports: [LockModule.forRoot({ backend: memory({ server }), clock, ...settings }), ...imports],
      providers,
    }).compile();
    const locks = app.get(LockService);
    const events: LockEvent[] = [];
    locks.events$.subscribe((event) => void events.push(event));
    await this.finish(app.init());
    this.apps.push(app);
    return {
      app,
      locks,
      events,
      get queues(): QueueService {
        return app.get(QueueService);
      },
    };
  }

  /** Advances the clock until the work has settled. */
  async finish<T>(work: Promise<T>): Promise<T> {
    const settled = Promise.allSettled([work]);
    const isSettled = (): Promise<unknown> => Promise.race([settled, this.clock.settle()]);
    for (let step = 0; step < 1_000; step++) {
      if (await isSettled()) return work;
      await this.clock.advance(100);
    }
    throw new Error('The work did not settle within 100 s on the manual clock.');
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.clock.setTimer(resolve, ms);
    });
  }
}
