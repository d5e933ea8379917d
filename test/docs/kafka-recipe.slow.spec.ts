/** Calls the handler of the Kafka recipe directly. KafkaJS repeats an event for as long as its handler rejects. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { LockDriver, provideLocks } from 'nestjs-interlock/testing';
import { of } from 'rxjs';
import { importSnippet } from './import-snippet.js';

interface Handler {
  handle(order: unknown): Promise<void>;
}

const { RefundsController } = await importSnippet<{ RefundsController: new (kafka: object) => Handler }>(
  'microservices',
  'Kafka',
);
let driver: LockDriver;
let handler: Handler;
let retries: unknown[];

beforeEach(() => {
  driver = new LockDriver();
  retries = [];
  const emit = (_topic: string, order: unknown) => of(retries.push(order));
  handler = provideLocks(new RefundsController({ emit }), driver.locks);
});
afterEach(async () => {
  jest.restoreAllMocks();
  await driver.locks.stop();
});

test('a failed event runs again from the retry topic, once', async () => {
  const work = jest
    .spyOn(console, 'log')
    .mockReturnValue()
    .mockImplementationOnce(() => {
      throw new Error('The bank is busy.');
    });
  await handler.handle({ id: '7' });
  await Promise.all([...retries, ...retries].map((order) => handler.handle(order)));
  expect(retries).toEqual([{ id: '7' }]);
  expect(work).toHaveBeenCalledTimes(2);
});

test.each([{}, null, 'text'])('the event %j, which has no ID, is not repeated', async (order) => {
  await handler.handle(order);
  expect(retries).toEqual([]);
});
