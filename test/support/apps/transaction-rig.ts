import { expect } from '@jest/globals';
import { trackTransaction } from '../../../lib/core/context/transaction.js';
import type { GuardOptions } from '../../../lib/core/input/options.js';
import type { EventLog } from '../../../lib/core/telemetry/events.js';
import { setUp } from './rig.js';

const DATABASE = {};

/** A rig with transactions whose commit takes 50 ms, and a record of the order of events. */
export function setUpTransactions() {
  const rig = setUp();
  const log: string[] = [];
  const warnings: string[] = [];
  const warn = (message: string): void => void warnings.push(message);
  const ignore = (): void => undefined;
  const eventLog: EventLog = { warn, write: ignore, allWell: ignore, listenerThrew: ignore, close: ignore };
  Reflect.set(Reflect.get(rig.locks, 'events') as object, 'log', eventLog);
  const transaction = <T>(name: string, body: () => Promise<T>, connection = DATABASE): Promise<T> =>
    trackTransaction(
      {
        connection,
        transaction: async (work) => {
          const result = await work(undefined);
          await rig.sleep(50);
          log.push(`commit ${name}`);
          return result;
        },
      },
      body,
    );
  const call = (
    name: string,
    options: GuardOptions = {},
    body?: () => unknown,
    keys = ['k'],
  ): Promise<void> =>
    rig.locks.using(keys, options, async () => {
      log.push(`+${name}`);
      await (body ? body() : rig.sleep(10));
      log.push(`-${name}`);
    });
  const finish = async (...work: Promise<unknown>[]): Promise<string> => {
    await rig.within(1_000, Promise.all(work));
    expect(rig.locks.gauges.held).toBe(0);
    return log.join(' ');
  };
  return { rig, warnings, transaction, call, finish };
}
