/** Handlers whose class is provided more than once. */
import { describe, expect, test } from '@jest/globals';
import { Scope, type Provider, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { JobHandler, LockModule, OnDeposed, OnElected, OnJobFailed } from 'nestjs-interlock';
import { Consumes, QueueModule } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule } from 'nestjs-interlock/signals';
import { providerWith } from '../jobs/support/provider-with.js';
import { recordLog } from '../support/apps/log-recorder.js';

const log = recordLog();

/** Starts an application with one module for each list of providers. */
async function warningsOf(...modules: Provider[][]): Promise<string[]> {
  const features = modules.map((providers) => ({ module: class Feature {}, providers }));
  const imports = [LockModule.forRoot(), QueueModule.forRoot(), SignalModule.forRoot(), ...features];
  const app = await Test.createTestingModule({ imports }).compile();
  await app.init();
  await app.close();
  return log.warn;
}

describe.each([
  ['@OnElected', OnElected(), 'each of which runs it'],
  ['@OnDeposed', OnDeposed(), 'each of which runs it'],
  ['@Consumes', Consumes('q'), 'each of which runs it'],
  ['@OnSignal', OnSignal('s'), 'each of which runs it'],
  ['@OnJobFailed', OnJobFailed(), 'each of which runs it'],
  ['@JobHandler', JobHandler('h'), 'of which only one runs it'],
])('a class with %s', (name, decorator, effect) => {
  const Feed = providerWith([decorator], () => undefined, 'Feed') as Type;

  test('is reported if two modules provide it', async () => {
    expect(await warningsOf([Feed], [Feed])).toEqual([
      expect.stringContaining(`Feed.run has ${name}, and its class has 2 instances, ${effect}; provide`),
    ]);
  });

  test('gets the advice of subclasses only if it can have them', async () => {
    expect((await warningsOf([Feed], [Feed])).join().includes('subclass')).toBe(name !== '@JobHandler');
  });

  test('is not reported for an alias', async () => {
    expect(await warningsOf([Feed, { provide: 'alias', useExisting: Feed }])).toEqual([]);
  });
});

test('subclasses, and a request-scoped class that two modules provide, are not reported', async () => {
  const Feed = providerWith([OnElected(), OnSignal('s')], () => undefined) as Type<object>;
  const Worker = providerWith([Consumes('q')], () => undefined) as Type;
  const scoped = { provide: Worker, useClass: Worker, scope: Scope.REQUEST };
  expect(
    await warningsOf([class Prices extends Feed {}, scoped], [class Orders extends Feed {}, scoped]),
  ).toEqual([]);
});
