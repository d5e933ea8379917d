import { describe, expect, jest, test } from '@jest/globals';
import { LockTimeoutError, LockUnavailableError } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Instances } from '../../support/apps/instances.js';
import { Gate } from '../../support/gate.js';

const world = new Instances();
const failure = new Error('the caller has left');
const load = (): string => 'loaded';
const hang = (): Promise<never> => new Gate<never>().opened;
const missThenHang = () => jest.fn<() => Promise<string | null>>(hang).mockResolvedValueOnce(null);

describe('a shared read that fails', () => {
  test('after its caller has aborted is repeated for the others', async () => {
    const { locks } = await world.start();
    const controller = new AbortController();
    const cached = jest.fn(async () => 'hit').mockRejectedValueOnce(failure);
    const calls = Promise.allSettled([
      locks.singleFlight('k', { cached, signal: controller.signal }, load),
      locks.singleFlight('k', { cached }, load),
    ]);
    controller.abort(failure);
    expect(await calls).toMatchObject([{ reason: failure }, { value: 'hit' }]);
  });

  test('fails only the callers that passed that function', async () => {
    const { locks } = await world.start();
    const failing = jest.fn((): Promise<string> => Promise.reject(failure));
    const calls = [failing, failing, () => 'hit'].map((cached) => locks.singleFlight('k', { cached }, load));
    expect(await Promise.allSettled(calls)).toMatchObject([
      { reason: failure },
      { reason: failure },
      { value: 'hit' },
    ]);
    expect(failing).toHaveBeenCalledTimes(1);
  });
});

describe.each([
  ['first', () => hang],
  ['second', missThenHang],
])('a %s read that hangs', (_, cachedOf) => {
  test('is an outage after 30 s by default, however long the TTL is', async () => {
    const { locks } = await world.start();
    const call = await world.watch(locks.singleFlight('k', { cached: cachedOf(), ttl: '10m' }, load));
    await world.clock.advance(30_000);
    expect(call.state).toBe('pending');
    await world.clock.advance(250);
    expect(call.state).toBeInstanceOf(LockUnavailableError);
  });

  test.each([
    ['throw', expect.any(LockUnavailableError), 0],
    ['skip', undefined, 1],
    ['run', 'loaded', 1],
  ] as const)('is an outage after wait, with %s', async (onUnavailable, expected, warnings) => {
    const { locks } = await world.start();
    const call = await world.watch(
      locks.singleFlight('k', { cached: cachedOf(), wait: '3s', onUnavailable }, load),
    );
    await world.clock.advance(3_000);
    expect(call.state).toBe('pending');
    await world.clock.advance(250);
    expect([call.state, locks.gauges.held]).toEqual([expected, 0]);
    expect(world.warnings).toEqual(
      Array(warnings).fill(expect.stringContaining('cached of "k" did not respond')),
    );
  });

  test('has the call timeout in a single attempt', async () => {
    const { locks } = await world.start({ callTimeout: '2s' });
    const call = await world.watch(locks.singleFlight('k', { cached: cachedOf(), wait: 0 }, load));
    await world.clock.advance(1_999);
    expect(call.state).toBe('pending');
    await world.clock.advance(1);
    expect(call.state).toBeInstanceOf(LockUnavailableError);
  });

  test("beside a lock server that is down lets all callers with 'run' share one load", async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'hang';
    const slowLoad = jest.fn(() => sleep(world.clock, 500).then(load));
    const options = { cached: cachedOf(), wait: '3s', onUnavailable: 'run' } as const;
    const calls = await world.watch(
      Promise.all([1, 2].map(() => locks.singleFlight('k', options, slowLoad))),
    );
    await world.clock.advance(5_000);
    expect([calls.state, slowLoad.mock.calls.length]).toEqual([['loaded', 'loaded'], 1]);
  });
});

test('a caller whose read has used up its wait does not also wait for a running load', async () => {
  const { locks } = await world.start();
  const gate = new Gate();
  await world.watch(locks.singleFlight('k', { cached: () => null }, () => gate.opened));
  const call = await world.watch(locks.singleFlight('k', { cached: hang, wait: '3s' }, load));
  await world.clock.advance(3_250);
  const { state } = call;
  gate.open();
  expect(state).toBeInstanceOf(LockUnavailableError);
});

test("the timeout of one caller's second read does not fail a more patient caller", async () => {
  const { locks } = await world.start();
  await world.watch(locks.singleFlight('k', { cached: missThenHang(), wait: '1s' }, load));
  const patient = await world.watch(locks.singleFlight('k', { cached: () => null }, load));
  await world.clock.advance(1_250);
  expect(patient.state).toBe('loaded');
});

test('a slow read counts towards wait, and logs nothing', async () => {
  const { locks } = await world.start();
  const gate = new Gate();
  await world.watch(locks.singleFlight('k', { cached: () => null }, () => gate.opened));
  const call = await world.watch(
    locks.singleFlight(
      'k',
      { cached: () => sleep(world.clock, 2_000).then((): string | null => null), wait: '3s' },
      load,
    ),
  );
  await world.clock.advance(3_000);
  expect([call.state, world.warnings]).toEqual([expect.any(LockTimeoutError), []]);
  gate.open();
});
