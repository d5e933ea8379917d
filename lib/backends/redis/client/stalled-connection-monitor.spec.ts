import { expect, test } from '@jest/globals';
import { ManualClock } from '../../../testing/manual-clock.js';
import type { RedisNode } from './redis-client.js';
import { StalledConnectionMonitor } from './stalled-connection-monitor.js';

class FakeStream {
  bytesRead = 0;
  bytesWritten = 0;
  errors: string[] = [];
  destroy({ message }: Error): void {
    this.errors.push(message);
  }
}

interface FakeClient {
  commandQueue?: readonly string[];
  status: string;
  stream: FakeStream | undefined;
}

function watched(): { clock: ManualClock; client: FakeClient; watch: StalledConnectionMonitor } {
  const clock = new ManualClock();
  const client: FakeClient = { status: 'ready', stream: new FakeStream() };
  const watch = new StalledConnectionMonitor(() => [client as unknown as RedisNode], clock, 2_000);
  return { clock, client, watch };
}

/** Each digit is the number of bytes in half a second. */
async function simulateTraffic(
  clock: ManualClock,
  stream: FakeStream,
  sent: string,
  received: string,
): Promise<void> {
  for (let step = 0; step < sent.length; step++) {
    stream.bytesWritten += Number(sent[step]);
    stream.bytesRead += Number(received[step]);
    await clock.advance(500);
  }
}

test.each([
  ['an unanswered request', '01000000', '00000000'],
  ['several unanswered requests', '01111111', '00000000'],
  ['an unanswered request following a long idle period', '100000000100000', '100000000000000'],
])('closes the connection once after %s', async (_, sent, received) => {
  const { clock, client } = watched();
  const stream = client.stream as FakeStream;
  await simulateTraffic(clock, stream, sent, received);

  expect(stream.errors).toEqual(['the server has not responded for 2000 ms']);
});

test.each([
  ['an idle connection', '00000000', '00000000'],
  ['a responsive connection', '01111111', '01111111'],
  ['a slow connection', '0100000010000000', '0000010000001000'],
  ['a connection that receives only pushes', '0100000000', '0001000100'],
])('keeps %s', async (_, sent, received) => {
  const { clock, client } = watched();
  const stream = client.stream as FakeStream;
  await simulateTraffic(clock, stream, sent, received);

  expect(stream.errors).toEqual([]);
});

test.each([
  ['not answered at all', '3000000', '0000000'],
  ['answered in part', '3000000', '1000000'],
])('closes the connection if the handshake is %s', async (_, sent, received) => {
  const { clock, client } = watched();
  const stream = client.stream as FakeStream;
  client.status = 'connect';
  await simulateTraffic(clock, stream, sent, received);

  expect(stream.errors).toEqual(['the server has not responded for 2000 ms']);
});

test('gives a large request five seconds to arrive', async () => {
  const { clock, client } = watched();
  const stream = client.stream as FakeStream;
  await clock.advance(500);
  stream.bytesWritten += 1_000_000;
  await clock.advance(5_000);
  expect(stream.errors).toEqual([]);

  await clock.advance(500);
  expect(stream.errors).toEqual(['the server has not responded for 5000 ms']);
});

test('restarts the count for a new socket', async () => {
  const { clock, client } = watched();
  const old = client.stream as FakeStream;
  await simulateTraffic(clock, old, '01000', '00000');
  const stream = new FakeStream();
  client.stream = stream;
  await simulateTraffic(clock, stream, '11111', '00000');
  expect([old.errors, stream.errors]).toEqual([[], []]);

  await simulateTraffic(clock, stream, '1', '0');
  expect([old.errors.length, stream.errors.length]).toEqual([0, 1]);
});

test('keeps monitoring after a disconnect', async () => {
  const { clock, client } = watched();
  client.stream = undefined;
  await clock.advance(3000);
  const stream = new FakeStream();
  client.stream = stream;
  await simulateTraffic(clock, stream, '01000000', '00000000');

  expect(stream.errors).toEqual(['the server has not responded for 2000 ms']);
});

test('closes nothing once it is stopped', async () => {
  const { clock, client, watch } = watched();
  const stream = client.stream as FakeStream;
  await simulateTraffic(clock, stream, '0100', '0000');
  watch.stop();
  await simulateTraffic(clock, stream, '0000', '0000');

  expect(stream.errors).toEqual([]);
  expect(clock.pendingTimers).toBe(0);
});

test.each([
  { answers: true, errors: [] },
  { answers: false, errors: ['the server has not responded for 2000 ms'] },
])('closes an idle subscriber unless it answers heartbeats ($answers)', async ({ answers, errors }) => {
  const clock = new ManualClock();
  const stream = new FakeStream();
  const call = async (): Promise<void> => {
    stream.bytesWritten++;
    if (answers) stream.bytesRead++;
  };
  const subscribers = [{ status: 'ready', stream, call } as unknown as RedisNode];
  const watch = new StalledConnectionMonitor(
    () => [],
    clock,
    2_000,
    () => subscribers,
  );
  await clock.advance(20_000);
  watch.stop();

  expect(stream.errors).toEqual(errors);
  expect(stream.bytesWritten).toBe(4);
});

test('closes a connection whose only unanswered request was sent right after a reply', async () => {
  const { clock, client } = watched();
  const stream = client.stream as FakeStream;
  client.commandQueue = ['info'];
  await simulateTraffic(clock, stream, '2000000000000', '1000000000000');

  expect(stream.errors).toEqual(['the server has not responded for 5000 ms']);
});
