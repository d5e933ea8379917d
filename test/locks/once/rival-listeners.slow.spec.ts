import { expect, test } from '@jest/globals';
import { applyDecorators, Controller, Post, UseGuards, UseInterceptors } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { EventPattern, Payload, Transport } from '@nestjs/microservices';
import { Locked, OncePerKey, OncePerKeyInterceptor } from 'nestjs-interlock';
import { OnSignal } from 'nestjs-interlock/signals';
import { HandlerApps } from '../../support/apps/handler-app.js';

const apps = new HandlerApps();
const once = (key = 'paid:<0.id>') => OncePerKey(key, { within: '1h' });
const intercepted = UseInterceptors(OncePerKeyInterceptor.on('paid:<data.id>', { within: '1h' }));
const pattern = (transport?: Transport) => EventPattern({ event: 'paid' }, transport);
const payload =
  (field?: string): MethodDecorator =>
  (target, property) =>
    Payload(field)(target, property, 0);

interface Pair {
  readonly name: string;
  readonly first: MethodDecorator[];
  readonly second?: MethodDecorator[];
}

async function warningsOf({ first, second = first }: Pair): Promise<string[]> {
  @Controller()
  class Mails {
    @applyDecorators(...first) async send(_event: unknown): Promise<void> {}
  }
  @Controller()
  class Stock {
    @applyDecorators(...second) async reserve(_order: unknown): Promise<void> {}
  }
  await apps.start([Mails, Stock]);
  return apps.warnings;
}

test.each<Pair>([
  { name: '@OnEvent', first: [once(), OnEvent('paid')], second: [OnEvent('paid'), once()] },
  { name: '@EventPattern', first: [once(), pattern()] },
  { name: '@OnSignal', first: [once(), OnSignal('paid')] },
  { name: 'interceptors', first: [intercepted, pattern()] },
  {
    name: 'other parameter names',
    first: [once('paid:<_event.id>'), OnEvent('paid')],
    second: [once('paid:<_order.id>'), OnEvent('paid')],
  },
  {
    name: 'an interceptor and a decorator',
    first: [intercepted, pattern()],
    second: [once(), pattern(), payload()],
  },
])('two listeners of one event with one key fail the startup: $name', async (pair) => {
  await expect(warningsOf(pair)).rejects.toThrow(
    /^Mails.send and Stock.reserve both listen to .*paid.*duplicate/,
  );
});

test('two such listeners get a warning if another decorator may filter their events', async () => {
  const filtered: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
    const guarded = descriptor.value as (event: unknown) => unknown;
    descriptor.value = function (event: { type: string }) {
      return event.type === 'paid' ? guarded.call(this, event) : undefined;
    };
  };
  const warnings = await warningsOf({ name: '', first: [once(), filtered, OnEvent('paid')] });
  expect(warnings).toEqual([expect.stringMatching(/^Mails.send and Stock.reserve both listen to/)]);
});

test.each<Pair>([
  {
    name: 'different keys',
    first: [once('mail:<0.id>'), OnEvent('paid')],
    second: [once(), OnEvent('paid')],
  },
  { name: 'different events', first: [once(), OnEvent('paid')], second: [once(), OnEvent('settled')] },
  {
    name: 'different transports',
    first: [once(), pattern(Transport.TCP)],
    second: [once(), pattern(Transport.REDIS)],
  },
  { name: 'a key per class', first: [once('<class>:<0.id>'), OnEvent('paid')] },
  { name: 'a route beside a listener', first: [once(), Post()], second: [once(), OnEvent('paid')] },
  {
    name: 'different fields of the payload',
    first: [once('paid:<0>'), pattern(), payload('mailId')],
    second: [once('paid:<0>'), pattern(), payload('orderId')],
  },
  {
    name: 'guards that choose the events',
    first: [once(), pattern(), UseGuards({ canActivate: () => true })],
  },
  { name: 'locks', first: [Locked('paid:<0.id>'), OnEvent('paid')] },
])('nothing is reported for $name', async (pair) => {
  expect(await warningsOf(pair)).toEqual([]);
});

test('a destructured property counts as the property of its argument', async () => {
  class Mails {
    @once('paid:<id>') @OnEvent('paid') async send({ id }: { id: string }): Promise<string> {
      return id;
    }
  }
  class Stock {
    @once('paid:<_order.id>') @OnEvent('paid') async reserve(_order: unknown): Promise<void> {}
  }
  await expect(apps.start([Mails, Stock])).rejects.toThrow(/^Mails.send and Stock.reserve both listen/);
});

test('one name for different arguments is no shared key', async () => {
  class Mails {
    @once('paid:<id>') @OnEvent('paid') async send(id: string, _order: string): Promise<string> {
      return id;
    }
  }
  class Stock {
    @once('paid:<id>') @OnEvent('paid') async reserve(_mail: string, id: string): Promise<string> {
      return id;
    }
  }
  await apps.start([Mails, Stock]);
  expect(apps.warnings).toEqual([]);
});
