/** Warns of queue input that is valid, but probably mistyped. */
import { familyOf, type InputWarnings } from '../../core/input/input-warnings.js';
import type { PushOptions } from './push-options.js';
import type { QueueSettings } from './queue-settings.js';
import type { NewMessage } from '../queue-store.js';

export function checkQueueSettings(input: InputWarnings, settings: QueueSettings = {}): void {
  input.checkDurations('the queues', settings);
  for (const [name, options] of Object.entries(settings.queues ?? {}))
    input.checkDurations(`the queue ${name}`, options);
}

/** A shared `dedupe.id` drops messages, and a shared `key` delivers them one at a time. */
export function checkPush(input: InputWarnings, queue: string, options: PushOptions | undefined): void {
  input.checkName('queue name', queue);
  if (options === undefined) return;
  input.checkDurations('push()', options);
  input.checkName('message key', options.key);
  input.checkName('dedupe.id', options.dedupe?.id);
}

export function checkExpiry(input: InputWarnings, queue: string, { ttlMs, delayMs }: NewMessage): void {
  if (ttlMs > delayMs) return;
  input.once(
    `ttl within the delay on ${familyOf(queue)}`,
    () =>
      `A message for the queue ${queue} expires before it can be delivered: its ttl (${ttlMs} ms) counts from the push, and is not longer than its delay (${delayMs} ms). Add the delay to the ttl.`,
  );
}
