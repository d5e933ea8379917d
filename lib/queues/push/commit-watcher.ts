/** Wakes a consumer after a user's transaction has committed its pushes. */
import { backoffMs } from '../../common/time/backoff.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { Outcome } from '../../core/backend-calls/outcome.js';
import type { QueueStore } from '../queue-store.js';
import type { QueueContext } from '../request-sender.js';

const BACKOFF = { initialMs: 4, maxMs: 200 };
/** How often consumers are asked to keep polling, and how long they are certain to. */
const EXPECT_INTERVAL_MS = 60_000;
const EXPECT_VALIDITY_MS = 240_000;
/** The request may need the connection that the waiting transaction holds. */
const MAX_EXPECT_WAIT_MS = 500;

/**
 * Polls the server while a transaction that has pushed to one queue is open, because no driver or ORM reports its commit.
 * It gives up after a failure: the wake-up is only a hint, and consumers also poll.
 *
 * The process may exit right after its commit, so consumers are first asked to poll often.
 */
export class CommitWatcher {
  private readonly loop: PollLoop;
  /** The number of checks started since the last push. */
  private checks = 0;
  private expectedAtMs = -Infinity;
  /** The request that made consumers start polling. */
  private expecting: Promise<unknown> | undefined;

  constructor(
    private readonly context: QueueContext,
    private readonly store: QueueStore,
    private readonly queue: string,
  ) {
    this.loop = new PollLoop({
      clock: context.clock,
      poll: () => this.check(),
      inScope: (run) => context.root.run(run),
    });
  }

  /** Call after each push. Resolves when consumers will find its commit without this process. Never rejects. */
  async watch(): Promise<void> {
    this.expectCommits();
    this.checks = 0;
    this.loop.wakeWithin(backoffMs(BACKOFF, 0));
    await this.expecting;
  }

  /** Checks now instead of later, so that a process can exit after its commit. Undefined if nothing is watched. */
  flush(): Promise<void> | undefined {
    return this.loop.isPolling ? this.loop.settled().then(this.checkIfScheduled) : this.checkIfScheduled();
  }

  private readonly checkIfScheduled = (): Promise<void> | undefined =>
    this.loop.isSleeping ? this.loop.wake() : undefined;

  private expectCommits(): void {
    const { clock, closed, root } = this.context;
    const elapsedMs = clock.now() - this.expectedAtMs;
    if (elapsedMs < EXPECT_INTERVAL_MS || closed.aborted) return;
    this.expectedAtMs = clock.now();
    const request = root.run(() => this.send(async () => this.store.expectCommits?.(this.queue)));
    if (elapsedMs >= EXPECT_VALIDITY_MS) this.expecting = settledWithin(clock, MAX_EXPECT_WAIT_MS, request);
  }

  /** Returns the delay until the next check. */
  private async check(): Promise<number> {
    if (this.context.closed.aborted) return Infinity;
    this.checks++;
    this.expectCommits();
    const outcome = await this.send(async () => this.store.announceCommits?.(this.queue));
    return outcome.ok && outcome.value === true ? backoffMs(BACKOFF, this.checks) : Infinity;
  }

  private send<T>(request: () => Promise<T>): Promise<Outcome<T>> {
    const { calls, limit } = this.context;
    return limit({ lane: 'pushes', queue: this.queue }, () => calls.outcome(request));
  }
}
