import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger } from '@nestjs/common';
import { Locked } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { failureOf, guardedApp } from '../../support/apps/guarded-app.js';

let gate: Gate;

@Injectable()
class Checkout {
  @Locked('stock:<0>', { wait: 0 })
  async pay(_id: string): Promise<void> {
    await gate.opened;
  }

  @Locked('stock:<0>', { wait: 0, onBusy: 'skip' })
  async refresh(_id: string): Promise<void> {}
}

afterEach(() => {
  jest.restoreAllMocks();
});

describe('a decorated method that hangs', () => {
  it.each([
    ['pay', [expect.stringContaining('"stock:7" is stuck: it stays with Checkout.pay on ')]],
    ['refresh', []],
  ] as const)(
    'is named to others, and is stuck only if %s fails rather than skips',
    async (method, lines) => {
      const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
      gate = new Gate();
      const { app, clock, other } = await guardedApp({ providers: [Checkout] });
      const checkout = app.get(Checkout);
      const paying = checkout.pay('7');
      await clock.advance(3_000);
      expect((await other.inspect('stock:7'))?.holders[0]?.details?.site).toBe('Checkout.pay');
      await clock.advance(120_000);
      await checkout[method]('7').catch(() => undefined);
      await clock.advance(10_000);
      expect(warn.mock.calls.map(([line]): unknown => line)).toEqual(lines);
      expect(await failureOf(checkout.pay('7'))).toHaveProperty('holderDetails.site', 'Checkout.pay');
      gate.open();
      await paying;
    },
  );
});
