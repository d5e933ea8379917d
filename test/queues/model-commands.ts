import * as fc from 'fast-check';
import type { NewMessage, Settlement, QueueRules } from '../../lib/queues/queue-store.js';

/** Every command takes this long. No duration below is a multiple of it, so nothing is due exactly at a command. */
export const TICK_MS = 1_100;
export const LONG_MS = 1_800_050;

export type MessageSpec = Omit<NewMessage, 'id' | 'data'> & { readonly size: number };
/** `pick` selects an earlier delivery: an unsettled one, or any if `stale`. */
type SettleCommand = Omit<Settlement, 'id' | 'fence'> & { readonly pick: number; readonly stale: boolean };
export type Target = 'source' | 'dead';

export interface ReceiveCommand {
  readonly op: 'serve';
  readonly on: Target;
  readonly settle: readonly SettleCommand[];
  readonly take: number;
  readonly prefetch: number;
  readonly visibilityMs: number;
  readonly maxBytes: number;
  readonly waits: boolean;
  readonly resend: boolean;
}

export interface PushCommand {
  readonly op: 'push';
  readonly batches: readonly (readonly MessageSpec[])[];
  readonly mode: 'plain' | 'resend' | 'transaction';
}

export type Command =
  | PushCommand
  | ReceiveCommand
  | { readonly op: 'advance'; readonly ticks: number }
  | { readonly op: 'renew'; readonly on: Target; readonly pick: number; readonly visibilityMs: number }
  | { readonly op: 'pause'; readonly paused: boolean }
  | { readonly op: 'inspect' | 'purge'; readonly on: Target }
  /** `pick` counts back from the latest push. */
  | { readonly op: 'reject'; readonly pick: number }
  | { readonly op: 'redrive' | 'list' | 'retry' | 'delete'; readonly n: number };

export interface Scenario {
  readonly rules: Omit<QueueRules, 'name'>;
  readonly commands: readonly Command[];
  /** Exposes stores that order by id. Only without timeouts, because simultaneous ones are handled in no promised order. */
  readonly descendingIds: boolean;
}

const { constantFrom: oneOf, record, array } = fc;
const target = oneOf('source', 'source', 'source', 'source', 'dead');
const visibilityMs = oneOf(LONG_MS, 500, 3_000, 10_000);
const ordering = {
  key: oneOf('a', 'a', 'b', ''),
  priority: oneOf(0, 0, -1, 1),
  delayMs: oneOf(0, 0, 0, 700, 700, 4_100),
};
const reject = record({ op: oneOf('reject'), pick: fc.nat(9) });
const advance = record({ op: oneOf('advance'), ticks: oneOf(1, 4, 10, 2_000) });

function push(message: fc.Arbitrary<MessageSpec>): fc.Arbitrary<Command> {
  const batches = array(array(message, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 2 });
  return record({ op: oneOf('push'), batches, mode: oneOf('plain', 'plain', 'resend', 'transaction') });
}

function serve(
  action: fc.Arbitrary<Settlement['action']>,
  fixed: Partial<ReceiveCommand> = {},
): fc.Arbitrary<Command> {
  const settlement = record({
    action,
    pick: fc.nat(7),
    stale: oneOf(false, false, false, true),
    delayMs: oneOf(0, 2_500),
    reason: oneOf('r', 'a,|; '),
    error: oneOf('', 'e,\n'),
  });
  return record({
    op: oneOf('serve'),
    on: target,
    settle: array(settlement, { maxLength: 4 }),
    take: fc.nat(4),
    prefetch: oneOf(0, 0, 1, 5),
    visibilityMs,
    // halfway between multiples of the large payload, because stores count their own overhead
    maxBytes: oneOf(Infinity, 500, 1_500, 2_500),
    waits: fc.boolean(),
    resend: oneOf(false, false, true),
  }).map((command) => ({ ...command, ...fixed }));
}

function sequence(...choices: (readonly [number, fc.Arbitrary<Command>])[]): fc.Arbitrary<Command[]> {
  return array(fc.oneof(...choices.map(([weight, arbitrary]) => ({ weight, arbitrary }))), {
    maxLength: 60,
    size: 'max',
  });
}

const anyMessage = fc
  .tuple(
    record({ ...ordering, ttlMs: oneOf(Infinity, Infinity, 600, 5_000), size: oneOf(0, 0, 1_000) }),
    oneOf({}, {}, {}, ...['x', 'y'].map((id) => ({ dedupe: { id, ttlMs: LONG_MS } }))),
    oneOf({}, { metadata: 'é ' }),
  )
  .map(([message, dedupe, metadata]) => ({ ...message, ...dedupe, ...metadata }));

/** All operations, options and limits. */
export const anyScenario: fc.Arbitrary<Scenario> = record({
  descendingIds: oneOf(false),
  rules: record({
    newestFirst: oneOf(false, false, false, true),
    maxLength: oneOf(Infinity, Infinity, 3, 8),
    maxDeliveries: oneOf(1, 2, 3),
    maxDead: oneOf(Infinity, Infinity, 1, 3),
    keepDeadMs: oneOf(Infinity, 6_000, 20_000),
  }),
  commands: sequence(
    [8, push(anyMessage)],
    [18, serve(oneOf('ack', 'nack', 'return', 'bury'))],
    [2, advance],
    [4, reject],
    [2, record({ op: oneOf('renew'), on: target, pick: fc.nat(7), visibilityMs })],
    [1, record({ op: oneOf('pause'), paused: oneOf(false, false, true) })],
    [4, record({ op: oneOf('inspect', 'inspect', 'inspect', 'purge'), on: target })],
    [6, record({ op: oneOf('redrive', 'list', 'retry', 'delete'), n: fc.nat(3) })],
  ),
});

const UNLIMITED = {
  newestFirst: false,
  maxLength: Infinity,
  maxDeliveries: Infinity,
  maxDead: Infinity,
  keepDeadMs: Infinity,
};

/** Only the options that affect order, which makes the backlog of each key long. */
export const orderingScenario: fc.Arbitrary<Scenario> = record({
  descendingIds: oneOf(true),
  rules: oneOf(UNLIMITED),
  commands: sequence(
    [1, push(record({ ...ordering, ttlMs: oneOf(Infinity), size: oneOf(0) }))],
    [1, reject],
    [
      4,
      serve(oneOf('ack', 'ack', 'nack', 'return'), {
        on: 'source',
        visibilityMs: LONG_MS,
        maxBytes: Infinity,
      }),
    ],
  ),
});
