/** The commands that list and control queues and their messages. */
import { chunksOf } from '../../common/collections/chunks.js';
import { quote, show } from '../../common/errors/errors.js';
import { terminalUser } from '../../common/terminal-user.js';
import { countText } from '../../core/holders/holder-text.js';
import { deadLetterQueueOf } from '../../queues/input/queue-name.js';
import { isListedState, LIST_METHODS, type QueuedMessage } from '../../queues/listing/message-list.js';
import { rejectionText } from '../../queues/queue-reporter.js';
import type { QueueCounts } from '../../queues/queue-store.js';
import type { QueueService } from '../../queues/queue.service.js';
import { msText, table, type CommandIo } from '../command-io.js';
import { underPrefix, UsageError, type CommandCall } from '../command-line.js';
import { listDead, PAGE_SIZE } from './dead-letters.js';

/** The queues that are counted at once. */
const CONCURRENCY = 10;

export async function listQueues(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const names = new Set<string>();
  for await (const page of queues.names()) for (const name of page) names.add(name);
  const found: (QueueCounts & { readonly queue: string })[] = [];
  for (const batch of chunksOf([...names].sort(), CONCURRENCY))
    found.push(
      ...(await Promise.all(batch.map(async (queue) => ({ queue, ...(await queues.inspect(queue)) })))),
    );
  io.print(found, () =>
    found.length === 0
      ? `No queues found ${underPrefix(call)}.`
      : table(
          ['QUEUE', 'WAITING', 'DELAYED', 'IN FLIGHT', 'DEAD', 'OLDEST READY', 'STATE'],
          found.map(({ queue, waiting, delayed, inFlight, dead, oldestAgeMs, paused }) => [
            queue,
            ...[waiting, delayed, inFlight, dead].map(String),
            oldestAgeMs === undefined ? '' : msText(oldestAgeMs),
            paused ? 'paused' : 'active',
          ]),
        ),
  );
  return 0;
}

export async function listMessages(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', state = 'waiting', cursor } = call;
  if (state === 'dead') return listDead(queues, call, io);
  if (!isListedState(state))
    throw new UsageError(`--state is ${show(state)}; use waiting, in-flight, delayed or dead.`);
  const page = await queues[LIST_METHODS[state]](queue, { limit: PAGE_SIZE, cursor });
  io.print(page, () =>
    page.messages.length === 0
      ? `No ${state} messages found in ${quote(queue)} ${underPrefix(call)}.`
      : table(
          ['ID', 'KEY', 'DELIVERIES', 'STATE'],
          page.messages.map((message) => [
            message.id,
            message.key ?? '',
            `${message.deliveries}`,
            state === 'in-flight' ? heldText(message) : waitText(message),
          ]),
        ),
  );
  if (page.cursor !== undefined) io.note(`For the next page, add --cursor=${page.cursor}`);
  if (call.state === undefined && !io.json)
    io.note('For the other messages, add --state in-flight, --state delayed or --state dead.');
  return 0;
}

export async function reject(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', messageId: id = '', yes } = call;
  const question = `Move ${quote(id)} to the dead letters of ${quote(queue)}? If a consumer has it, its handler may still start, or keep running beside the next one. Restart an instance whose handler hangs, to free its slot.`;
  const isConfirmed = yes || (await io.confirm(question));
  const outcome = isConfirmed && (await queues.rejectWithOutcome(queue, id, `rejected by ${terminalUser()}`));
  const rejected = outcome === 'moved' || outcome === 'full';
  const failure = isConfirmed
    ? `${quote(queue)} has no message ${quote(id)} ${underPrefix(call)}; use an ID from \`messages\`.`
    : 'Nothing was moved; confirm, or pass --yes.';
  io.print({ queue, id, rejected }, () => (rejected ? rejectionText(outcome, queue, id) : failure));
  return rejected ? 0 : 1;
}

export async function pauseQueue(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '' } = call;
  const { waiting, delayed, inFlight, dead } = await queues.inspect(queue);
  await queues.pause(queue);
  io.print({ queue, paused: true }, () => `Paused ${quote(queue)}; no more messages will be delivered.`);
  // Any name is a queue, so a mistyped one would otherwise go unnoticed.
  if (waiting + delayed + inFlight + dead === 0)
    io.note(`${quote(queue)} has no messages ${underPrefix(call)}.`);
  return 0;
}

export async function resumeQueue(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '' } = call;
  const { paused } = await queues.inspect(queue);
  if (paused) await queues.resume(queue);
  io.print({ queue, paused: false }, () =>
    paused
      ? `Resumed ${quote(queue)}; its consumers can receive messages again.`
      : `${quote(queue)} is not paused ${underPrefix(call)}.`,
  );
  return 0;
}

/** Serves `purge` and `purge-dead`. */
export async function purge(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', yes } = call;
  const [target, noun] =
    call.command === 'purge'
      ? [queue, 'waiting or delayed message']
      : [deadLetterQueueOf(queue), 'dead letter'];
  const { waiting, delayed } = await queues.inspect(target);
  const count = waiting + delayed;
  const question = `Permanently delete ${countText(count, noun)} of ${quote(queue)}, and any that arrive meanwhile?`;
  const isConfirmed = count > 0 && (yes || (await io.confirm(question)));
  const deleted = isConfirmed ? await queues.purgeUntilEmpty(target) : 0;
  const failure =
    isConfirmed || count === 0
      ? `${quote(queue)} has no ${noun}s ${underPrefix(call)}, or consumers hold them.`
      : 'Nothing was deleted; confirm, or pass --yes.';
  io.print({ queue, deleted }, () =>
    deleted > 0 ? `Deleted ${countText(deleted, noun)} of ${quote(queue)}.` : failure,
  );
  return deleted > 0 ? 0 : 1;
}

function heldText({ heldMs }: QueuedMessage): string {
  return heldMs === undefined ? 'in flight' : `in flight for ${msText(heldMs)}`;
}

function waitText({ blocked, dueInMs }: QueuedMessage): string {
  if (dueInMs === undefined) return blocked ? 'behind an earlier message of its key' : 'ready';
  return dueInMs > 0 ? `due in ${msText(dueInMs)}` : `due for ${msText(-dueInMs)}`;
}
