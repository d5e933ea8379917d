/** Sends PostgreSQL notifications apart from the commits that cause them. */
import { Batcher } from '../../../common/async/batcher.js';
import type { Clock } from '../../../common/time/clock.js';
import { settledWithin } from '../../../common/time/timeouts.js';
import type { SqlLink, SqlNotification } from '../../../spi/server-link.js';

/** The server rejects the whole statement if a channel or payload has more bytes. */
const MAX_CHANNEL_BYTES = 63;
const MAX_PAYLOAD_BYTES = 7_999;
/** Keeps a statement short, since it holds the server-wide lock while it commits. */
const MAX_BATCH_SIZE = 500;
/** Bounds the backlog while the server is unresponsive. */
const MAX_UNSENT = 20_000;

/**
 * Writes no table. The setting covers incidental WAL, such as that of a new page of transaction states. The count is
 * text, because pg cannot parse a bigint on a pool with `binary: true`.
 */
const NOTIFY = `SELECT set_config('synchronous_commit', 'off', true), count(pg_notify(n ->> 0, n ->> 1))::text
  FROM json_array_elements($1::json) AS n`;

/** The time limit of the calls that wait for their notifications. */
interface CallLimit {
  readonly clock: Clock;
  readonly callTimeoutMs?: number;
}

/**
 * A transaction with a `NOTIFY` holds a server-wide lock until its commit is flushed, so such commits cannot share a
 * flush. This class sends notifications in statements that wait for none: at once if none is in flight, and otherwise
 * together in the next one, in order.
 *
 * A call awaits its notifications, because its process may exit as soon as it resolves. It waits for at most half its
 * time limit, because its change is committed and must not be reported as a timeout.
 */
export class PostgresNotifier {
  private readonly batcher = new Batcher<SqlNotification, undefined>({
    send: (batch) => this.send(batch),
    batchSize: () => Math.min(this.waiting, MAX_BATCH_SIZE),
    deferred: true,
  });
  private waiting = 0;
  private last: Promise<void> = Promise.resolve();
  /** Whether a caller has given up on the statement in flight. Later callers then do not wait. */
  private isStalled = false;

  /**
   * @param onDropped receives the reason why notifications were not sent
   * @param limit without it, callers wait until the statement ends
   */
  constructor(
    private readonly ask: SqlLink['ask'],
    private readonly onDropped: (reason: unknown) => void,
    private readonly limit?: CallLimit,
  ) {}

  /** Implements {@link SqlLink.notify}. */
  readonly notify = (notifications: readonly SqlNotification[]): Promise<void> => {
    const addressed = notifications.filter(({ channel }) => channel !== '');
    const accepted = addressed.filter(fits).slice(0, MAX_UNSENT - this.waiting);
    if (accepted.length < addressed.length)
      this.onDropped(new Error('a notification is too long or malformed, or too many are unsent'));
    if (accepted.length === 0) return Promise.resolve();
    this.waiting += accepted.length;
    for (const notification of accepted) this.last = this.batcher.add(notification);
    return this.waitFor(this.last);
  };

  /** Resolves when the notifications accepted so far have been sent or dropped. */
  flush(): Promise<void> {
    return this.last;
  }

  private async waitFor(sent: Promise<void>): Promise<void> {
    const { clock, callTimeoutMs } = this.limit ?? {};
    if (!clock || callTimeoutMs === undefined) return sent;
    if (!this.isStalled && !(await settledWithin(clock, callTimeoutMs / 2, sent))) this.isStalled = true;
  }

  private async send(batch: readonly SqlNotification[]): Promise<undefined[]> {
    this.waiting -= batch.length;
    const values = [JSON.stringify(batch.map(({ channel, payload }) => [channel, payload]))];
    try {
      await this.ask({ what: 'send notifications', name: 'interlock_notify_v2', text: NOTIFY, values });
    } catch (error) {
      this.onDropped(error);
    }
    this.isStalled = false;
    return batch.map(() => undefined);
  }
}

function fits({ channel, payload }: SqlNotification): boolean {
  // Text on the server can hold neither NUL nor a lone surrogate.
  if (payload.includes('\0') || /\p{Surrogate}/u.test(payload)) return false;
  return Buffer.byteLength(channel) <= MAX_CHANNEL_BYTES && Buffer.byteLength(payload) <= MAX_PAYLOAD_BYTES;
}
