import { describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockService, memory, type LockBackend } from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { Gate } from '../support/gate.js';
import { guardedApp } from '../support/apps/guarded-app.js';
import { HandlerApps } from '../support/apps/handler-app.js';

@Injectable()
class Mails {
  readonly sent: string[] = [];
  begun = 0;
  atOnce = 0;
  most = 0;
  gate: Gate | undefined;

  @Consumes('mail', { concurrency: 3 })
  async send({ data, deliveries, signal }: Message<string>): Promise<void> {
    this.begun++;
    expect(signal.aborted).toBe(false);
    this.most = Math.max(this.most, ++this.atOnce);
    await this.gate?.opened;
    this.atOnce--;
    this.sent.push(`${data}:${deliveries}`);
    if (data === 'bad') throw new Error('no such address');
  }
}

const imports = [QueueModule.forRoot({ queues: { mail: { maxDeliveries: 2 } } })];

describe('@Consumes', () => {
  it('respects concurrency and acknowledges a message when its handler returns', async () => {
    const { app, clock } = await guardedApp({ imports, providers: [Mails] });
    const [queues, mails] = [app.get(QueueService), app.get(Mails)];
    const gate = new Gate();
    mails.gate = gate;
    await queues.pushAll(
      'mail',
      ['1', '2', '3', '4', '5'].map((data) => ({ data })),
    );
    await clock.advance(60_000);
    expect(mails.most).toBe(3);
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 2, inFlight: 3 });
    gate.open();
    await clock.settle();
    expect(mails.sent).toEqual(['1:1', '2:1', '3:1', '4:1', '5:1']);
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 0, inFlight: 0 });
  });

  it('retries a failed message after a delay, then dead-letters it', async () => {
    const { app, clock } = await guardedApp({ imports, providers: [Mails] });
    const [queues, mails] = [app.get(QueueService), app.get(Mails)];
    await queues.push('mail', 'bad');
    await clock.settle();
    expect(mails.sent).toEqual(['bad:1']);
    await clock.advance(14_000);
    expect(mails.sent).toEqual(['bad:1']);
    await clock.advance(17_000);
    expect(mails.sent).toEqual(['bad:1', 'bad:2']);
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 0, delayed: 0, inFlight: 0, dead: 1 });
  });

  it('stops receiving at shutdown and lets running handlers finish', async () => {
    const { app, clock } = await guardedApp({ imports, providers: [Mails] });
    const [queues, mails] = [app.get(QueueService), app.get(Mails)];
    const gate = new Gate();
    mails.gate = gate;
    await queues.pushAll(
      'mail',
      ['1', '2', '3', '4'].map((data) => ({ data })),
    );
    await clock.settle();
    const closed = app.close();
    await clock.settle();
    expect(mails.sent).toEqual([]);
    gate.open();
    await closed;
    expect(mails.sent).toEqual(['1:1', '2:1', '3:1']);
    expect(queues.held).toBe(0);
    await expect(queues.push('mail', 'late')).rejects.toThrow(
      'Could not push to the queue mail: the queues are closed because the application has shut down.',
    );
  });

  /** Delays one delivery until the gate opens. */
  async function withLateMessage() {
    const gate = new Gate();
    const take = QueueService.prototype.take;
    const late: Message[] = [];
    const spy = jest.spyOn(QueueService.prototype, 'take').mockImplementation(async function (
      this: QueueService,
      ...given
    ) {
      const message = await take.apply(this, given);
      if (message && late.push(message) === 1) await gate.opened;
      return message;
    });
    const started = await guardedApp({ imports, providers: [Mails] });
    await started.app.get(QueueService).push('mail', '1');
    await started.clock.settle();
    spy.mockRestore();
    return { ...started, gate, message: late[0]!, mails: started.app.get(Mails) };
  }

  it.each([
    [60_000, 1],
    [1_000, 0],
  ])('a handler that blocks the event loop for %i ms causes %i loss reports', async (ms, losses) => {
    const { app, clock, locks } = await guardedApp({ imports });
    const types: string[] = [];
    locks.events$.subscribe(({ type }) => types.push(type));
    await app.get(QueueService).push('mail', '1');
    const message = await app.get(QueueService).take('mail');
    clock.skip(ms);
    await message?.ack();
    expect(types.filter((type) => type === 'message-lost')).toHaveLength(losses);
    await app.close();
  });

  it('does not handle a message that was lost in transit [8]', async () => {
    const { app, clock, gate, message, mails } = await withLateMessage();
    clock.skip(60_000);
    await clock.advance(5_000);
    expect(message.signal.aborted).toBe(true);
    gate.open();
    await clock.settle();
    expect([mails.begun, mails.sent]).toEqual([1, ['1:2']]);
    await app.close();
  });

  it('returns a message that arrives during shutdown without handling it [7]', async () => {
    const { app, clock, gate, message, mails } = await withLateMessage();
    const requeue = jest.spyOn(message, 'requeue');
    await app.get(LockService).onModuleDestroy();
    gate.open();
    await clock.settle();
    expect([mails.sent, requeue.mock.calls.length]).toEqual([[], 1]);
    expect(await app.get(QueueService).take('mail', { wait: 0 })).toMatchObject({ data: '1', deliveries: 1 });
  });

  it('rejects invalid targets and options', () => {
    const on = (decorate: () => MethodDecorator) => () => {
      class Wrong {
        send(): void {}
      }
      const descriptor = Object.getOwnPropertyDescriptor(Wrong.prototype, 'send');
      decorate()(Wrong.prototype, 'send', descriptor ?? {});
    };
    expect(on(() => Consumes('mail', { concurrency: 0 }))).toThrow('concurrency is 0; expected an integer');
    expect(on(() => Consumes('a b'))).toThrow('The name of a queue is "a b"');
    expect(on(() => Consumes('mail', { speed: 1 } as object))).toThrow(
      'There is no option "speed" of @Consumes on Wrong.send',
    );
  });
});

describe('a settlement', () => {
  const apps = new HandlerApps();
  type Ending = (message: Message) => unknown;
  const ENDINGS: [string, Ending][] = [
    ['returns', () => undefined],
    ['throws', () => Promise.reject(new Error('no such address'))],
    ['calls ack()', (message) => message.ack()],
    ['calls nack()', (message) => message.nack()],
    ['calls reject()', (message) => message.reject()],
  ];

  /** Starts a handler that waits for `end()`. The queue is then paused, so that it gets no further delivery. */
  async function startHandler(ending: Ending = () => undefined) {
    const gate = new Gate();
    class Mailer {
      @Consumes('mail')
      async send(message: Message): Promise<void> {
        await gate.opened;
        await ending(message);
      }
    }
    jest.spyOn(Logger.prototype, 'error').mockImplementation(() => undefined);
    const { events } = await apps.start([Mailer]);
    const { queues } = await apps.start();
    const { id } = await queues.push('mail', 1);
    await apps.clock.advance(100);
    await queues.pause('mail');
    return {
      id,
      queues,
      end: (): Promise<void> => {
        gate.open();
        return apps.clock.advance(10_000);
      },
      reports: () => ({
        events: events.filter(({ type }) => type === 'message-lost'),
        lines: apps.warnings.filter((line) => line.includes('no longer holds')),
      }),
    };
  }

  /** With `unknown`, the server executes the requests, and their responses are lost. */
  function failRequests(certainty: 'denied' | 'unknown') {
    const receive = Reflect.get(MemoryQueueStore.prototype, 'receive');
    return jest.spyOn(MemoryQueueStore.prototype, 'receive').mockImplementation(async function (
      this: MemoryQueueStore,
      ...args
    ) {
      if (certainty === 'unknown') await receive.apply(this, args);
      throw new BackendError('outage', certainty);
    });
  }

  it.each(ENDINGS)('reports that the message is gone when its handler %s', async (_, ending) => {
    const { id, queues, end, reports } = await startHandler(ending);
    await queues.reject('mail', id);
    await end();
    expect(reports()).toMatchObject({
      events: [{ queue: 'mail', id, site: 'Mailer.send', reason: 'gone', error: { code: 'LOCK_LOST' } }],
      lines: [expect.stringMatching(/^Mailer\.send has lost a message\. .* Settling it had no effect\.$/)],
    });
  });

  it.each(ENDINGS)('reports no loss when the handler of a held message %s', async (_, ending) => {
    const { end, reports } = await startHandler(ending);
    await end();
    expect(reports()).toEqual({ events: [], lines: [] });
  });

  it('does not repeat a loss that a renewal has reported', async () => {
    const { id, queues, end, reports } = await startHandler();
    await queues.reject('mail', id);
    await apps.clock.advance(11_000);
    expect(reports().events).toHaveLength(1);
    await end();
    expect(reports().events).toHaveLength(1);
  });

  it('reports a loss after attempts that never reached the server', async () => {
    const { id, queues, end, reports } = await startHandler();
    await queues.reject('mail', id);
    const outage = failRequests('denied');
    await end();
    outage.mockRestore();
    await apps.clock.advance(1_000);
    expect(reports().events).toHaveLength(1);
  });

  it.each(ENDINGS)('reports no loss if its response is lost when the handler %s', async (_, ending) => {
    const { queues, end, reports } = await startHandler(ending);
    const outage = failRequests('unknown');
    await end();
    outage.mockRestore();
    await apps.clock.advance(1_000);
    expect(await queues.inspect('mail')).toMatchObject({ inFlight: 0 });
    expect(reports()).toEqual({ events: [], lines: [] });
  });

  it('returns false without a loss report if its own earlier call threw and took effect', async () => {
    const { queues, events } = await apps.start();
    await queues.push('mail', 1);
    const message = (await queues.take('mail'))!;
    const outage = failRequests('unknown');
    await expect(apps.finish(message.ack())).rejects.toMatchObject({ cause: { certainty: 'unknown' } });
    outage.mockRestore();
    expect(await apps.finish(message.ack())).toBe(false);
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 0, inFlight: 0 });
    expect(events.filter(({ type }) => type === 'message-lost')).toEqual([]);
  });
});

describe('QueueModule', () => {
  it('rejects invalid settings synchronously', () => {
    expect(() => QueueModule.forRoot({ visibility: 0 })).toThrow('visibility is 0');
    expect(() => QueueModule.forRoot({ queues: { mail: { order: 'up' as 'fifo' } } })).toThrow(
      'order is "up"',
    );
    expect(() => QueueModule.forRoot({ lenght: 3 } as object)).toThrow(
      'There is no option "lenght" of queues',
    );
  });

  it('fails startup on a backend without queues', async () => {
    const backend: LockBackend = Object.assign(memory(), { link: undefined });
    const module = Test.createTestingModule({
      imports: [LockModule.forRoot({ backend }), QueueModule.forRoot()],
    });
    const app = (await module.compile()).createNestApplication({ logger: false });
    await expect(app.init()).rejects.toThrow(
      'Queues are not supported by the backend "memory": they need memory, redis, postgres or mysql.',
    );
    await app.close().catch(() => undefined);
  });
});
