/** Calls the lock functions, and delivers the notifications in their replies. */
import type { Clock } from '../../common/clock.js';
import type { SqlNotification } from '../../spi/server-link.js';
import type { PostgresNotifier } from '../../storage/sql/postgres/notifier.js';
import type { NotificationRouter } from '../shared/notification-router.js';
import { messageOf } from '../shared/sql/sql-error.js';
import type { SqlValue } from '../shared/sql/sql-request.js';
import { cannotCallProcedure, mayFollowCommit } from './postgres-error.js';
import { splitReply } from './reply-notifications.js';
import type { StatementRunner } from './statement-runner.js';
import type { Statement } from './statements.js';

/** Starts the reply of `routines/commit_and_notify.sql` once that has committed. */
const COMMITTED = '!';
/** How long notifications take a request of their own after the procedure has failed. */
const PAUSE_MS = 10_000;

/** The receiving side of this process. */
interface Receiver {
  readonly clock: Clock;
  readonly channel: string;
  readonly handoffChannel: string;
  readonly hints: NotificationRouter;
}

/** A reply without its notifications. It is a promise while they are being sent, and never rejects. */
type Reply = string | Promise<string>;

/**
 * A call that may hand a lock off runs inside a procedure that also notifies the receiver, so that a handoff takes one
 * round trip. Wherever the procedure is unavailable or fails, the notifications follow in a second request.
 */
export class NotifyingCalls {
  /** Whether the procedure exists and this user may call it. */
  hasProcedure = false;
  private pausedUntilMs = -Infinity;

  constructor(
    private readonly runner: StatementRunner,
    private readonly notifier: PostgresNotifier,
    private readonly receiver: Receiver,
  ) {}

  /** Returns the function's reply, or one per entry of a batch. Rejects as {@link StatementRunner.send} does. */
  async call(statement: Statement, values: readonly SqlValue[]): Promise<readonly Reply[]> {
    const { notifying } = statement;
    const isUsable = notifying && this.hasProcedure && this.receiver.clock.now() >= this.pausedUntilMs;
    const replies = isUsable ? await this.callInProcedure(notifying, values) : undefined;
    return replies ?? this.deliverAll((await this.runner.send(statement, values))[0] ?? '', false);
  }

  /** @param wasSent whether the server has already notified the other processes */
  deliver(text: string, wasSent = false): Reply {
    if (!text.includes('\n')) return text;
    const { receiver } = this;
    const { reply, notifications } = splitReply(text);
    const isLocal = ({ channel }: SqlNotification): boolean =>
      channel === receiver.channel || channel === receiver.handoffChannel;
    const sent = wasSent ? undefined : this.notifier.notify(notifications.filter((one) => !isLocal(one)));
    for (const { payload } of notifications.filter(isLocal)) receiver.hints.receive(payload);
    return sent ? sent.then(() => reply) : reply;
  }

  private deliverAll(text: string, wasSent: boolean): readonly Reply[] {
    return text.split('\t').map((reply) => this.deliver(reply, wasSent));
  }

  /** Resolves with undefined, and without effect, if the procedure cannot be called. */
  private async callInProcedure(
    statement: Statement,
    values: readonly SqlValue[],
  ): Promise<readonly Reply[] | undefined> {
    const rows: string[] = [];
    try {
      if (!(await this.runner.sendInto(rows, statement, [...values, this.receiver.channel]))) {
        this.hasProcedure = false;
        return undefined;
      }
    } catch (error) {
      return this.recover(error, rows[0]);
    }
    const [text = ''] = rows;
    return this.deliverAll(text.startsWith(COMMITTED) ? text.slice(1) : text, true);
  }

  /** @param text the reply, if it arrived before the error */
  private recover(error: unknown, text = ''): readonly Reply[] | undefined {
    const isCommitted = text.startsWith(COMMITTED);
    const isUnknown = mayFollowCommit(error);
    if (!isCommitted && !isUnknown && !cannotCallProcedure(error)) throw error;
    this.pausedUntilMs = this.receiver.clock.now() + PAUSE_MS;
    // Only the notifications have failed.
    if (isCommitted) return this.deliverAll(text.slice(1), false);
    // With its SQLSTATE, the error would pass for a refusal without effect.
    if (isUnknown) throw new Error(messageOf(error), { cause: error });
    return undefined;
  }
}
