import { describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { Gate } from '../../../../test/support/gate.js';
import type { SqlStep } from '../../../spi/server-link.js';
import { PostgresNotifier } from './notifier.js';

function setUp(respond: () => Promise<readonly string[]> = () => Promise.resolve([])) {
  const statements: string[][] = [];
  const dropped: unknown[] = [];
  const ask = ({ values }: SqlStep): Promise<readonly string[]> => {
    statements.push((JSON.parse(String(values[0])) as string[][]).map(([, payload = '']) => payload));
    return respond();
  };
  const clock = new ManualClock();
  const notifier = new PostgresNotifier(ask, (reason) => dropped.push(reason), {
    clock,
    callTimeoutMs: 1_000,
  });
  return { notifier, statements, dropped, clock };
}

const to = (...payloads: string[]) => payloads.map((payload) => ({ channel: 'c', payload }));

describe('PostgresNotifier', () => {
  it('sends the notifications of concurrent callers in one statement, in order', async () => {
    const { notifier, statements } = setUp();
    void notifier.notify(to('a', 'b'));
    void notifier.notify(to('c'));
    await notifier.flush();
    expect(statements).toEqual([['a', 'b', 'c']]);
  });

  it('leaves out what would fail the whole statement', async () => {
    const { notifier, statements, dropped } = setUp();
    await notifier.notify([{ channel: '', payload: 'polls' }]);
    expect(dropped).toEqual([]);
    await notifier.notify(to('é'.repeat(4_000), 'a\0', '\ud800', 'short'));
    expect(statements).toEqual([['short']]);
    expect(dropped).toHaveLength(1);
  });

  it('reports a failed statement instead of rejecting, and continues', async () => {
    const error = new Error('down');
    const { notifier, statements, dropped } = setUp(() => Promise.reject(error));
    await notifier.notify(to('a'));
    await notifier.notify(to('b'));
    expect(statements).toEqual([['a'], ['b']]);
    expect(dropped).toEqual([error, error]);
  });

  it('holds callers for at most half their time limit while a statement stalls, and again after it', async () => {
    let statement = new Gate();
    const { notifier, clock } = setUp(() => statement.opened.then(() => []));
    const resolved: string[] = [];
    const notify = (payload: string): void =>
      void notifier.notify(to(payload)).then(() => resolved.push(payload));
    notify('a');
    await clock.advance(499);
    expect(resolved).toEqual([]);
    await clock.advance(1);
    notify('b');
    await clock.settle();
    expect(resolved).toEqual(['a', 'b']);
    statement.open();
    statement = new Gate();
    await clock.settle();
    notify('c');
    await clock.settle();
    expect(resolved).toEqual(['a', 'b']);
  });

  it('bounds its backlog and the size of a statement', async () => {
    const { notifier, statements, dropped } = setUp();
    await notifier.notify(to(...Array.from({ length: 20_001 }, String)));
    expect(statements.map(({ length }) => length)).toEqual(Array.from({ length: 40 }, () => 500));
    expect(dropped).toHaveLength(1);
  });
});
