import { expect, test } from '@jest/globals';
import { Locked, OncePerKey } from 'nestjs-interlock';

test('a decorator above the guards reads the parameter names from the source', () => {
  const sources: string[] = [];
  const readsSource: MethodDecorator = (_target, _property, { value }) => {
    const method = value as () => unknown;
    sources.push(method.toString(), String(method));
  };
  class Wallet {
    @readsSource
    @Locked('wallet:<userId>')
    @OncePerKey('payment:<paymentId>', { within: '1h' })
    async pay(userId: string, paymentId: string): Promise<string> {
      return userId + paymentId;
    }
  }
  expect(Wallet.prototype.pay.name).toBe('pay');
  expect(sources).toEqual(Array(2).fill(expect.stringMatching(/^async pay\(userId, paymentId\)/)));
});
