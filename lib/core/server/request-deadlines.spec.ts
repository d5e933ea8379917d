import { beforeEach, expect, it } from '@jest/globals';
import { sleep } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';
import type { SqlLink } from '../../spi/server-link.js';
import { requestExpired } from '../../storage/deadlines/deadline.js';
import { ManualClock } from '../../testing/manual-clock.js';
import type { Send } from '../backend-calls/request-lane.js';
import { resolveSettings } from '../input/settings.js';
import { RequestDeadlines } from './request-deadlines.js';

const ROUTE = { lane: 'counters' } as const;
const CALL_TIMEOUT_MS = 1_000;

let clock: ManualClock;
let deadlines: RequestDeadlines;
/** In each direction. */
let latencyMs: number;
let serverAheadMs: number;
/** The requests that the server has executed or refused. */
let seen: string[];

const serverMs = (): number => clock.now() + serverAheadMs;

async function roundTrip<T>(execute: () => T): Promise<T> {
  await sleep(clock, latencyMs);
  try {
    return execute();
  } finally {
    await sleep(clock, latencyMs);
  }
}

function write(notAfterMs = Infinity): Promise<void> {
  return roundTrip(() => {
    const isLate = serverMs() > notAfterMs;
    seen.push(isLate ? 'refused' : 'write');
    if (isLate) throw requestExpired();
  });
}

async function settle(call: Promise<unknown>): Promise<unknown> {
  const result = call.then(
    () => 'done',
    (error: Error) => error.message,
  );
  await clock.advance(5 * CALL_TIMEOUT_MS);
  return result;
}

const send = (operation: (notAfterMs?: number) => Promise<void> = write): Promise<void> =>
  deadlines.run((ask) => ask('write', operation, ROUTE));

async function submit<T>(_what: string, _route: unknown, request: Send<T>): Promise<T> {
  const outcome = await request();
  if (outcome.ok) return outcome.value;
  throw outcome.error;
}

beforeEach(() => {
  clock = new ManualClock();
  latencyMs = 1;
  serverAheadMs = 1_800_000_000_000;
  seen = [];
  const ask = (): Promise<string[]> => roundTrip(() => (seen.push('time'), [String(serverMs())]));
  const link = { kind: 'postgres', ask } as unknown as SqlLink<'postgres'>;
  deadlines = new RequestDeadlines({ link: () => link }, { submit }, resolveSettings({ clock }));
});

it("shares a reading of the server's time, and repeats it after ten seconds", async () => {
  await settle(Promise.all([send(), send()]));
  await settle(send());
  await clock.advance(CALL_TIMEOUT_MS);
  await settle(send());
  expect(seen).toEqual(['time', 'write', 'write', 'write', 'time', 'write']);
});

it('succeeds on a server that takes almost the whole timeout to respond', async () => {
  latencyMs = 0.49 * CALL_TIMEOUT_MS;
  expect(await settle(send())).toBe('done');
  expect(seen).toEqual(['time', 'write']);
});

it("sends a request again after the server's clock has stepped forward", async () => {
  await settle(send());
  serverAheadMs += 3_600_000;
  expect(await settle(send())).toBe('done');
  expect(seen.slice(2)).toEqual(['refused', 'time', 'write']);
});

it('succeeds although the event loop is blocked after each request', async () => {
  const block = (): void => clock.skip(1.1 * CALL_TIMEOUT_MS);
  const ask = (): Promise<string[]> => Promise.resolve([String(serverMs())]).finally(block);
  const link = { kind: 'postgres', ask } as unknown as SqlLink<'postgres'>;
  deadlines = new RequestDeadlines({ link: () => link }, { submit }, resolveSettings({ clock }));
  expect(await settle(send())).toBe('done');
});

it('fails if the server keeps refusing the request', async () => {
  expect(await settle(send(() => write(0)))).toContain('after its deadline');
});

it.each([
  ['has timed out', () => Promise.withResolvers<void>().promise],
  ['has lost its connection', () => Promise.reject(new BackendError('connection closed', 'unknown'))],
])('settles only after the deadline of a request that %s', async (_, fail) => {
  let deadlineMs = Infinity;
  let settledAtMs = 0;
  const call = send((notAfterMs = Infinity) => ((deadlineMs = notAfterMs), fail()));
  await settle(call.finally(() => (settledAtMs = serverMs())));
  expect(settledAtMs).toBeGreaterThan(deadlineMs);
  expect(settledAtMs).toBeLessThan(deadlineMs + 10);
});

it('fails at once if the server has denied the request', async () => {
  const denied = new BackendError('out of memory', 'denied');
  const call = send(() => Promise.reject(denied)).catch((error: unknown) => error);
  await clock.advance(10);
  expect(await call).toBe(denied);
});

it('lets no later request of the lane overtake one that waits for the time', async () => {
  const add = (): Promise<unknown> => roundTrip(() => seen.push('add'));
  await settle(Promise.all([send(), deadlines.inOrder(ROUTE, add)]));
  expect(seen).toEqual(['time', 'write', 'add']);
});
