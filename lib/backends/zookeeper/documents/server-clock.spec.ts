import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { ServerClock } from './server-clock.js';

let localMs: number;
let server: ServerClock;

beforeEach(() => {
  localMs = 0;
  jest.spyOn(performance, 'now').mockImplementation(() => localMs);
  server = new ServerClock({ now: () => localMs, setTimer: () => ({ clear: () => undefined }) }, 0);
  server.record(50_000, 0);
});
afterEach(() => void jest.restoreAllMocks());

it('is not set back by a delayed response', () => {
  localMs = 30_000;
  server.record(50_001, 0);
  expect(server.now()).toBe(80_000);
});

it.each([40_000, 60_000])('follows a new leader whose clock shows %d', (timeMs) => {
  server.record(timeMs, 0);
  expect(server.now()).toBe(timeMs);
});

it('becomes stale after an hour, and sooner after an imprecise sample', () => {
  localMs = 3_599_999;
  expect(server.isStale).toBe(false);
  localMs++;
  expect(server.isStale).toBe(true);
  server.record(3_650_000, localMs - 5_000);
  expect(server.isStale).toBe(false);
  localMs += 10_000;
  expect(server.isStale).toBe(true);
});
