/** Guarded handlers on a real RabbitMQ broker, which delivers one unacknowledged message at a time. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { ClientProxyFactory, Ctx, Payload, Transport, type RmqContext } from '@nestjs/microservices';
import { catchError, filter, finalize, firstValueFrom, lastValueFrom, of, Subject } from 'rxjs';
import { Locked, LockInterceptor, type DuplicateCall } from 'nestjs-interlock';
import {
  describeEmptyAnswers,
  describeFailures,
  EVERYWHERE,
  GUARDS,
  log,
  outcomeOf,
} from '../../locks/once/transport-table.js';
import { EVENT, MESSAGE, serveHandler, type Carrier } from '../../locks/once/transports.js';
import { closeLater } from '../../support/apps/http-app.js';
import { RabbitMqServer } from '../../support/servers/rabbitmq-server.js';
import { until } from '../../support/until.js';

let broker: RabbitMqServer;
let queues = 0;

beforeAll(async () => void (broker = await RabbitMqServer.start()));
afterAll(() => broker.stop());

function onRabbitMq(kind: Carrier, noAck: boolean): Carrier {
  return {
    ...kind,
    name: `${kind.name} of RabbitMQ`,
    async connect(module) {
      const transport = Transport.RMQ;
      const options = { urls: [broker.url], queue: `orders-${++queues}`, queueOptions: { durable: true } };
      const consumer = {
        transport,
        options: { ...options, noAck, prefetchCount: 1 },
        logger: false,
      } as const;
      await closeLater(module.createNestMicroservice(consumer)).listen();
      const client = ClientProxyFactory.create({ transport, options });
      closeLater({ close: async () => void (await client.close()) });
      if (kind === EVENT)
        return { send: async () => void (await lastValueFrom(client.emit<unknown>('run', {}))) };
      return {
        send: () =>
          lastValueFrom(client.send<unknown>('run', {})).then(
            () => true,
            () => false,
          ),
      };
    },
  };
}

const MANUAL = onRabbitMq(EVENT, false);
const hour = { within: '1h' } as const;
const settle = (context: RmqContext, verdict = 'ack'): void =>
  (context.getChannelRef() as Record<string, (message: unknown) => void>)[verdict]?.(context.getMessage());
const handler = (run: (context: RmqContext) => unknown = settle) => ({
  parameters: [Payload(), Ctx()],
  run: (_data: unknown, context: RmqContext) => run(context),
});
const unacknowledged = (place: string) => [
  expect.stringMatching(`^Host.run did not run, and nothing acknowledged.*${place}`),
];

/** Sends a message that will be skipped, and lets the time for its acknowledgement pass. */
async function sendSkipped({
  client,
  locks,
  clock,
}: Awaited<ReturnType<typeof serveHandler>>): Promise<void> {
  await Promise.all([
    firstValueFrom(locks.events$.pipe(filter(({ type }) => type === 'skipped'))),
    client.send(),
  ]);
  await clock.settle();
  await clock.advance(1_000);
}

describeFailures(onRabbitMq(MESSAGE, true), EVERYWHERE);
describeEmptyAnswers(onRabbitMq(MESSAGE, true), 'always');

describe.each(GUARDS)('with the $kind', ({ guard }) => {
  test.each([
    {},
    { onDuplicate: 'skip' },
    { onDuplicate: 'throw' },
    { onDuplicate: async () => undefined },
  ] as const)(
    "an unacknowledged duplicate is reported, even as a consumer's first message: %p",
    async (options) => {
      const app = await serveHandler(MANUAL, handler(), [guard({ ...hour, ...options })]);
      await app.locks.once('k', hour, () => undefined);
      await sendSkipped(app);
      expect(log.warn).toEqual(unacknowledged('Call ack.. for a duplicate in an onDuplicate'));
    },
  );

  const onDuplicate = ({ args }: DuplicateCall): void => settle(args[1] as RmqContext);
  const acknowledging: NestInterceptor = {
    intercept: (context, next) => next.handle().pipe(finalize(() => settle(context.getArgByIndex(1)))),
  };
  const idle = handler(() => undefined);

  test.each([
    ['onDuplicate', () => serveHandler(MANUAL, handler(), [guard({ ...hour, onDuplicate })])],
    ['an outer interceptor', () => serveHandler(MANUAL, idle, [UseInterceptors(acknowledging), guard(hour)])],
    ['the broker', () => serveHandler(onRabbitMq(EVENT, true), idle, [guard(hour)])],
  ])('the consumer continues without a warning if %s acknowledges', async (_name, start) => {
    const app = await start();
    await app.client.send();
    for (let sent = 0; sent < 3; sent++) await sendSkipped(app);
    expect([app.calls.count, log.warn]).toEqual([1, []]);
  });

  test.each([
    ['nack', 'at once'],
    ['reject', 'at once'],
    ['nack', 'from a callback'],
  ])('a message that is returned with %s %s runs again', async (verdict, when) => {
    const verdicts = [verdict, 'ack'];
    const reply = (context: RmqContext): void => settle(context, verdicts.shift());
    const run = when === 'at once' ? reply : (context: RmqContext) => void setImmediate(reply, context);
    const app = await serveHandler(MANUAL, handler(run), [guard({ ...hour, onDuplicate })]);
    await app.client.send();
    await until(() => verdicts.length === 0, 'the second delivery runs');
    expect([await outcomeOf(app.locks), log.warn]).toEqual(['done', []]);
  });

  test('a message that is returned from the callback of a shared connection runs again', async () => {
    const remote = new Subject<void>();
    const run = (context: RmqContext): unknown =>
      app.calls.count > 1 ? settle(context) : remote.pipe(catchError(() => of(settle(context, 'nack'))));
    const app = await serveHandler(MANUAL, handler(run), [guard({ ...hour, onDuplicate })]);
    await app.client.send();
    await until(() => remote.observed, 'the handler runs');
    remote.error(new Error('the remote work failed'));
    await until(async () => (await outcomeOf(app.locks)) === 'done', 'the key is done');
    expect([app.calls.count, log.warn]).toEqual([2, []]);
  });

  test('a message without a verdict frees its key after one TTL', async () => {
    const app = await serveHandler(MANUAL, idle, [guard(hour)]);
    await app.client.send();
    await until(() => app.calls.count === 1, 'the handler runs');
    await app.clock.advance(30_000);
    expect(await outcomeOf(app.locks)).toBe('free');
    expect(log.warn).toEqual([expect.stringMatching(/not recorded as done.*acknowledge its message/)]);
  });
});

test.each([
  ['@Locked', Locked('k', { wait: 0, onBusy: 'skip' })],
  ['LockInterceptor', UseInterceptors(LockInterceptor.on('k', { wait: 0, onBusy: 'skip' }))],
])('a message that %s skips and nothing acknowledges is reported', async (_name, guard) => {
  const app = await serveHandler(MANUAL, handler(), [guard]);
  await using _lease = await app.locks.acquire('k');
  await sendSkipped(app);
  expect(log.warn).toEqual(unacknowledged('Call nack.. in an onBusy'));
});
