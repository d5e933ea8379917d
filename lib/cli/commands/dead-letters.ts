/** The commands that list, retry and delete dead letters. */
import type { QueueService } from '../../queues/queue.service.js';
import { quote } from '../../common/errors/errors.js';
import { underPrefix, type CommandCall } from '../command-line.js';
import { errorCell, msText, table, type CommandIo } from '../command-io.js';

export const PAGE_SIZE = 100;

export async function listDead(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', cursor } = call;
  const page = await queues.listDead(queue, { limit: PAGE_SIZE, cursor });
  io.print(page, () =>
    page.messages.length === 0
      ? `No dead letters found in ${quote(queue)} ${underPrefix(call)}.`
      : table(
          ['ID', 'KEY', 'AGE', 'DELIVERIES', 'REASON', 'ERROR'],
          page.messages.map(({ id, key = '', death: { agoMs, deliveries, reason, error } }) => [
            id,
            key,
            msText(agoMs),
            `${deliveries}`,
            reason,
            errorCell(error),
          ]),
        ),
  );
  if (page.cursor !== undefined) io.note(`For the next page, add --cursor=${page.cursor}`);
  return 0;
}

export async function retryDead(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', messageId: id = '' } = call;
  const retried = await queues.retryDead(queue, id);
  io.print({ queue, id, retried }, () =>
    retried ? `Moved ${quote(id)} back to ${quote(queue)}.` : notFound(call),
  );
  return retried ? 0 : 1;
}

export async function deleteDead(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '', messageId: id = '', yes } = call;
  const isConfirmed = yes || (await io.confirm(`Permanently delete ${quote(id)} from ${quote(queue)}?`));
  const deleted = isConfirmed && (await queues.deleteDead(queue, id));
  const failure = isConfirmed ? notFound(call) : 'Nothing was deleted; confirm, or pass --yes.';
  io.print({ queue, id, deleted }, () => (deleted ? `Deleted ${quote(id)}.` : failure));
  return deleted ? 0 : 1;
}

export async function redrive(queues: QueueService, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: queue = '' } = call;
  const moved = await queues.redrive(queue);
  io.print({ queue, moved }, () =>
    moved > 0
      ? `Moved ${moved} dead ${moved === 1 ? 'letter' : 'letters'} back to ${quote(queue)}.`
      : `${quote(queue)} has no dead letters ${underPrefix(call)}, or consumers hold them, or it is full.`,
  );
  // the messages have moved, so a failed count must not fail the command
  const { dead } = await queues.inspect(queue).catch(() => ({ dead: 0 }));
  if (moved > 0 && dead > 0)
    io.note(`It still has ${dead}: the queue may be full, or they have failed again.`);
  return moved > 0 ? 0 : 1;
}

function notFound({ subject: queue = '', messageId: id = '', prefix }: CommandCall): string {
  return `${quote(queue)} has no dead letter ${quote(id)} ${underPrefix({ prefix })}, or a consumer holds it; use an ID from \`dead\`.`;
}
