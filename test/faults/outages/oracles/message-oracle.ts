import { BoundedMap } from '../bounded-map.js';
import type { Report, Violation } from '../report.js';

/** The data of a message. */
export interface Payload {
  /** Unique in a run, and the `dedupe` ID of the push. */
  readonly name: string;
  /** The message that was confirmed before it with the same `key`. */
  readonly predecessor?: string | undefined;
}

export interface Delivery {
  readonly consumer: string;
  readonly id: string;
  readonly data: Payload;
  readonly fence: bigint;
  readonly signal: Pick<AbortSignal, 'aborted'>;
}

interface MessageState {
  readonly running: Map<Delivery, number>;
  latest?: Delivery;
  /** Whether a handler has completed, or the message is dead. */
  isDone: boolean;
  /** Until then, the message is acknowledged or still invisible. */
  hiddenUntilMs: number;
}

/** Checks at-least-once delivery, the visibility timeout, `dedupe`, fencing tokens and the order within a `key`. */
export class MessageOracle {
  private readonly messages = new BoundedMap<MessageState>();
  /** The names of the confirmed pushes that are not done. */
  private readonly pending = new Set<string>();

  constructor(
    private readonly report: Report,
    private readonly visibilityMs: number,
  ) {}

  confirmPush(name: string): void {
    this.report.note(name, 'the push is confirmed');
    if (!this.stateOf(name).isDone) this.pending.add(name);
  }

  begin(delivery: Delivery): void {
    const { report } = this;
    const { consumer, id, fence, signal } = delivery;
    const { name, predecessor } = delivery.data;
    report.note(name, `${consumer} receives it as ${id}, token ${fence}, aborted ${signal.aborted}`);
    if (signal.aborted) return;
    const state = this.stateOf(name);
    const { latest, running } = state;
    const other = [...running.keys()].find((each) => !each.signal.aborted);
    if (latest && latest.id !== id)
      report.violate('message-duplicated', name, `has the IDs ${latest.id} and ${id}`);
    else if (other) report.violate('two-consumers', name, `is held by ${other.consumer} and ${consumer}`);
    else if (report.now() < state.hiddenUntilMs) report.violate('message-repeated', name, `on ${consumer}`);
    else if (latest && fence <= latest.fence)
      report.violate('fencing-token', name, `${fence} after ${latest.fence}`);
    if (predecessor !== undefined && this.pending.has(predecessor))
      report.violate('message-order', predecessor, `was overtaken by ${name} on ${consumer}`);
    state.latest = delivery;
    running.set(delivery, report.now());
  }

  /** Call it just before the message is settled. */
  end(delivery: Delivery, hasSucceeded: boolean): void {
    const { consumer, data, signal } = delivery;
    this.report.note(
      data.name,
      `${consumer} ${hasSucceeded ? 'completes' : 'fails'}, aborted ${signal.aborted}`,
    );
    const state = this.stateOf(data.name);
    const beganAtMs = state.running.get(delivery);
    state.running.delete(delivery);
    if (!hasSucceeded) return;
    this.finish(data.name);
    // The timeout began before the delivery arrived. Half of it is far more than a reply can be delayed.
    if (beganAtMs !== undefined && !signal.aborted)
      state.hiddenUntilMs = Math.max(state.hiddenUntilMs, beganAtMs + this.visibilityMs / 2);
  }

  /** `ack()` has returned true. */
  confirmAck(name: string): void {
    this.report.note(name, 'the acknowledgement is confirmed');
    this.stateOf(name).hiddenUntilMs = Infinity;
  }

  /** The message needs no further delivery. */
  finish(name: string): void {
    this.stateOf(name).isDone = true;
    this.pending.delete(name);
  }

  outstanding(): Violation[] {
    return [...this.pending].map((subject) => ({
      kind: 'message-undelivered',
      subject,
      detail: 'was never handled',
    }));
  }

  private stateOf(name: string): MessageState {
    const state = this.messages.get(name) ?? { running: new Map(), isDone: false, hiddenUntilMs: 0 };
    this.messages.set(name, state);
    return state;
  }
}
