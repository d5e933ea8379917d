import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import { systemClock } from '../../common/time/clock.js';
import { ReportExchange } from './report-exchange.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

it('keeps none of the earlier writes that have failed during an outage', async () => {
  const errors: WeakRef<Error>[] = [];
  const fail = async (): Promise<never> => {
    const error = new Error('no connection');
    errors.push(new WeakRef(error));
    throw error;
  };
  const exchange = new ReportExchange({ reports: () => ({ write: fail, read: fail }) }, systemClock, 'shop');
  for (let count = 0; count < 5; count++) expect(await exchange.write('holders', {}, 1_000)).toBe(false);
  await setImmediate();
  collectGarbage();
  expect(errors[0]?.deref()).toBeUndefined();
  expect(exchange.isAvailable).toBe(true);
});
