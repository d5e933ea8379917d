import { once } from 'node:events';
import { describe, expect, it, jest } from '@jest/globals';
import { Global, Inject, Injectable, Module, Scope } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import { defer } from 'rxjs';
import { LeaderOnly, LeaderService, Locked } from 'nestjs-interlock';
import {
  Consumes,
  QueueModule,
  QueueService,
  type ConsumesOptions,
  type Message,
} from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { Gate } from '../support/gate.js';
import { HandlerApps } from '../support/apps/handler-app.js';

const apps = new HandlerApps();
const never = (): Promise<void> => new Gate().opened;
const numbered = (length: number) => Array.from({ length }, (_, data) => ({ data }));

function consumer(handle: (message: Message<number>) => unknown, options?: ConsumesOptions, queue = 'q') {
  @Injectable()
  class Worker {
    @Consumes(queue, options) run(message: Message<number>): unknown {
      return handle(message);
    }
  }
  return Worker;
}

describe.each([
  { name: '@Consumes', Handles: Consumes, module: 'QueueModule' },
  { name: '@OnSignal', Handles: OnSignal, module: 'SignalModule' },
])('a handler with $name', ({ Handles, module }) => {
  @Injectable()
  class Sender {
    constructor(
      private readonly queues: QueueService,
      private readonly signals: SignalService,
    ) {}
    send(data: number): Promise<unknown> {
      return Handles === Consumes ? this.queues.push('q', data) : this.signals.unicast('q', data);
    }
  }

  it('has its Observable subscribed to', async () => {
    const ran = jest.fn(async () => undefined);
    @Injectable()
    class Worker {
      @Handles('q') run(): unknown {
        return defer(ran);
      }
    }
    const { app } = await apps.start([Sender, Worker]);
    await apps.finish(app.get(Sender).send(1));
    await apps.clock.settle();
    expect(ran).toHaveBeenCalledTimes(1);
  });

  it('gets its request-scoped dependencies once per message', async () => {
    const seen: number[] = [];
    @Injectable({ scope: Scope.REQUEST })
    class Tenant {
      constructor(@Inject(REQUEST) readonly request: { data: number }) {}
    }
    @Injectable()
    class Worker {
      constructor(private readonly tenant: Tenant) {}
      @Handles('q') @LeaderOnly() @Locked('k') async run(): Promise<void> {
        seen.push(this.tenant.request.data);
      }
    }
    const { app } = await apps.start([Sender, Tenant, Worker, { provide: 'alias', useExisting: Worker }]);
    for (const data of [1, 2]) await apps.finish(app.get(Sender).send(data));
    await apps.clock.advance(100);
    expect([seen, apps.warnings]).toEqual([[1, 2], []]);
  });

  it('runs after all bootstrap hooks, and gets what they sent', async () => {
    const steps: string[] = [];
    @Injectable()
    class Worker {
      constructor(private readonly sender: Sender) {}
      async onApplicationBootstrap(): Promise<void> {
        await this.sender.send(1);
        await apps.sleep(500);
        steps.push('ready');
      }
      @Handles('q') run(): void {
        steps.push('run');
      }
    }
    await apps.start([Sender, Worker]);
    await apps.clock.settle();
    expect(steps).toEqual(['ready', 'run']);
  });

  it('does not deadlock with a bootstrap hook that waits for it', async () => {
    const ran = new Gate();
    @Injectable()
    class Worker {
      constructor(private readonly sender: Sender) {}
      async onApplicationBootstrap(): Promise<void> {
        await this.sender.send(1);
        await ran.opened;
      }
      @Handles('q') run(): void {
        ran.open();
      }
    }
    await apps.start([Sender, Worker]);
    expect(apps.log).toContain('bootstrap has not finished');
  });

  it.each([
    [{}, 'forRoot()'],
    [{ locks: 'biling' }, 'forRoot({ locks: "biling" })'],
  ])('is reported if no module serves %j', async (options, registration) => {
    @Injectable()
    class Worker {
      @Handles('q', options) run(): void {}
    }
    const { locks } = await apps.start([Worker], 'locks' in options ? {} : { imports: [] });
    expect(apps.warnings).toEqual([expect.stringContaining(`${module}.${registration}`)]);
    const health = await locks.health();
    expect(health.status).toBe('degraded');
    expect(JSON.stringify(health)).toContain('Worker.run');
  });

  it('receives only on the leader with @LeaderOnly, before and after a failover', async () => {
    @Injectable()
    class Worker {
      runs = 0;
      @Handles('q') @LeaderOnly('default', { onFollower: 'throw' }) async run(): Promise<void> {
        this.runs++;
      }
    }
    const first = await apps.start([Sender, Worker]);
    const second = await apps.start([Worker]);
    const round = async (): Promise<number[]> => {
      await apps.clock.advance(100);
      for (let n = 0; n < 10; n++) await apps.finish(first.app.get(Sender).send(n));
      await apps.clock.settle();
      return [first, second].map(({ app }) => app.get(Worker).runs);
    };
    expect(await round()).toEqual([10, 0]);
    await apps.finish(first.app.get(LeaderService).resign());
    expect(await round()).toEqual([10, 10]);
    expect(apps.warnings).toEqual([]);
  });

  it('gets what another instance sends from its shutdown hooks', async () => {
    const seen: number[] = [];
    @Injectable()
    class Worker {
      @Handles('q') run({ data }: { data: number }): void {
        seen.push(data);
      }
    }
    @Global()
    @Module({ providers: [Sender] })
    class LateModule {
      constructor(private readonly sender: Sender) {}
      onModuleDestroy = () => this.sender.send(1);
      beforeApplicationShutdown = () => this.sender.send(2);
      onApplicationShutdown = () => this.sender.send(3);
    }
    await apps.start([Worker]);
    const { app } = await apps.start([], {
      imports: [LateModule, QueueModule.forRoot(), SignalModule.forRoot()],
    });
    await apps.finish(app.close());
    // The fixture closes the application again after the test, which would send on closed queues.
    Object.assign(app.get(Sender), { send: () => undefined });
    await apps.clock.settle();
    expect(seen).toEqual([1, 2, 3]);
  });
});

describe('a consumer', () => {
  it('puts a message back without counting the delivery if its @Locked skips it', async () => {
    const seen: number[] = [];
    @Injectable()
    class Worker {
      @Consumes('q') @Locked('k', { onBusy: 'skip', wait: 0 }) async run(message: Message): Promise<void> {
        seen.push(message.deliveries);
      }
    }
    const { queues, locks } = await apps.start([Worker]);
    const lease = await locks.acquire('k');
    await queues.push('q', 1);
    // While the key is busy, the message is delivered and skipped about once a second.
    await apps.clock.advance(3_000);
    await lease.release();
    await apps.clock.advance(1_000);
    // The method has run once, and for what still counts as the first delivery.
    expect(seen).toEqual([1]);
  });

  it.each([
    ['returns on abort', ({ signal }: Message) => once(signal, 'abort')],
    ['throws on abort', ({ signal }: Message) => once(signal, 'abort').then(() => signal.throwIfAborted())],
    ['ignores the abort', never],
  ])('that outlasts shutdownTimeout and %s returns its message uncounted', async (_, work) => {
    const steps: string[] = [];
    const Worker = consumer((message) => {
      message.signal.addEventListener('abort', () => steps.push('abort'));
      return work(message);
    });
    const pool = { provide: 'pool', useValue: { onModuleDestroy: () => steps.push('destroy') } };
    const { queues } = await apps.start();
    const { app } = await apps.start([Worker, pool]);
    await queues.push('q', 1);
    await apps.clock.settle();
    await apps.finish(app.close());
    expect(steps).toEqual(['abort', 'destroy']);
    expect(await queues.take('q')).toMatchObject({ deliveries: 1 });
  });

  it('retries an acknowledgement through an outage longer than the visibility timeout', async () => {
    const run = jest.fn(() => apps.sleep(100));
    const { queues } = await apps.start([consumer(run, { visibility: '3s' })]);
    await queues.push('q', 1);
    await apps.clock.settle();
    const serve = jest
      .spyOn(MemoryQueueStore.prototype, 'receive')
      .mockRejectedValue(new BackendError('down', 'denied'));
    await apps.clock.advance(10_000);
    serve.mockRestore();
    await apps.clock.advance(5_000);
    expect(run).toHaveBeenCalledTimes(1);
    expect(await queues.inspect('q')).toMatchObject({ waiting: 0, inFlight: 0 });
  });

  it('holds no other message during a last attempt that follows a crash', async () => {
    const options = { queues: { maxDeliveries: 2 } };
    const { queues } = await apps.start([], options);
    await queues.pushAll('q', numbered(8));
    await queues.pushAll('other', numbered(2));
    await queues.takeMany('q', { max: 4, visibility: 100, renew: false });
    await apps.clock.advance(200);
    const inFlight: Record<number, number[]> = { 1: [], 2: [] };
    const run = async ({ deliveries }: Message): Promise<void> => {
      const [own, other] = await Promise.all([queues.inspect('q'), queues.inspect('other')]);
      inFlight[deliveries]?.push(own.inFlight + other.inFlight);
      await apps.sleep(100);
    };
    await apps.start(
      [consumer(() => apps.sleep(300), {}, 'other'), consumer(run, { concurrency: 6 })],
      options,
    );
    await apps.clock.advance(5_000);
    expect(inFlight[2]).toEqual([1, 1, 1, 1]);
    // afterwards, the remaining messages of both queues run concurrently
    expect(inFlight[1]).toEqual([5, 5, 5, 5]);
  });

  it('is not blocked for ever by a hung handler of another queue before such an attempt', async () => {
    const options = { queues: { maxDeliveries: 2 } };
    const { queues } = await apps.start([], options);
    await Promise.all([queues.push('q', 1), queues.push('other', 1)]);
    await queues.take('q', { visibility: '1s', renew: false });
    const run = jest.fn();
    await apps.start([consumer(never, {}, 'other'), consumer(run)], options);
    await apps.clock.advance(40_000);
    expect(run).toHaveBeenCalledTimes(1);
  });

  it('is warned about once if it hangs', async () => {
    const { queues } = await apps.start([consumer(never, { visibility: '1s' })]);
    const { id } = await queues.push('q', 1);
    await apps.clock.advance(60_000);
    expect(apps.warnings).toEqual([expect.stringContaining(`Worker.run has held message ${id} of queue q`)]);
  });

  it('fails a message at its timeout and continues with the next', async () => {
    const signals: AbortSignal[] = [];
    const Worker = consumer(({ data, signal }) => signals.push(signal) && data === 0 && never(), {
      timeout: '2s',
    });
    const { queues, events } = await apps.start([Worker], { queues: { maxDeliveries: 1 } });
    await queues.pushAll('q', numbered(2));
    await apps.clock.advance(10_000);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(events.filter(({ type }) => type === 'message-handled')).toMatchObject([
      { outcome: 'timed-out', durationMs: 2_000 },
      { outcome: 'completed' },
    ]);
    expect((await queues.take('q:dead'))?.death?.error).toContain('timeout of 2000 ms');
    expect(() => consumer(never, { timeout: 0 })).toThrow('timeout is 0');
  });

  it.each([
    [new Error('fetch failed', { cause: new Error('refused') }), 'fetch failed: refused'],
    [new AggregateError([new Error('first'), new Error('second')]), 'AggregateError: first: second'],
  ])('stores the causes of an error with the dead letter (%#)', async (error, expected) => {
    const { queues } = await apps.start([consumer(() => Promise.reject(error))], {
      queues: { maxDeliveries: 1 },
    });
    await queues.push('q', 1);
    await apps.clock.settle();
    expect((await queues.take('q:dead'))?.death?.error).toBe(expected);
  });

  it('logs a dead letter with its error, and stores the error', async () => {
    const Worker = consumer(() => Promise.reject(new Error('no such address')));
    const { queues, events } = await apps.start([Worker], { queues: { maxDeliveries: 1 } });
    const { id } = await queues.push('q', 1);
    await apps.clock.settle();
    const death = { reason: 'nack', error: 'no such address' };
    expect(events.filter(({ type }) => type === 'message-dead')).toMatchObject([
      { queue: 'q', id, ...death },
    ]);
    expect(apps.log).toMatch(/dead-lettered.*no such address/);
    expect((await queues.take('q:dead'))?.death).toMatchObject(death);
  });
});
