/** Logs lost locks in batches. */
import type { LockEvent } from '../../core/telemetry/events.js';
import type { Clock } from '../../common/time/clock.js';
import { quote } from '../../common/errors/errors.js';
import { describeLoss, goneHint } from '../../core/lease/loss-text.js';
import type { LogSink } from './log-sink.js';
import { LogThrottle } from './log-throttle.js';
import { unitHint } from '../../core/input/duration-units.js';

type Loss = Extract<LockEvent, { type: 'lost' }>;

/** An outage loses many locks, whose leases expire at different times. */
const INTERVAL_MS = 5_000;
/** Some log collectors truncate long lines. */
const MAX_KEYS_PER_LINE = 50;

/** Logs the first loss immediately and later ones once per interval. Every lost lock is named. */
export class LockLossLogger {
  /** Losses not logged yet, by reason. */
  private readonly pending = new Map<string, Loss[]>();
  private readonly throttle: LogThrottle;

  constructor(
    clock: Clock,
    private readonly logger: Pick<LogSink, 'warn'>,
    private readonly backendName: string | undefined,
  ) {
    this.throttle = new LogThrottle(clock, 0, INTERVAL_MS, () => this.write());
  }

  add(loss: Loss): void {
    const why = describeReason(loss, this.backendName);
    const others = this.pending.get(why);
    if (others) others.push(loss);
    else this.pending.set(why, [loss]);
    this.throttle.schedule();
  }

  close(): void {
    this.throttle.flush();
  }

  private write(): void {
    for (const [why, losses] of this.pending)
      for (let at = 0; at < losses.length; at += MAX_KEYS_PER_LINE)
        this.writeLine(losses.slice(at, at + MAX_KEYS_PER_LINE), why);
    this.pending.clear();
  }

  private writeLine(losses: readonly Loss[], why: string): void {
    const names = losses.map(({ key, fence }) => `${quote(key)} (fence ${fence})`);
    this.logger.warn(
      names.length === 1
        ? `The lock ${names[0]} was lost: ${why}`
        : `${names.length} locks were lost: ${why} They are ${names.join(', ')}.`,
    );
  }
}

function describeReason({ reason, blockedMs }: Loss, backendName: string | undefined): string {
  if (reason === 'gone') return `${describeLoss(reason)}${goneHint(backendName)}.`;
  if (blockedMs === undefined) return `${describeLoss(reason)}.`;
  return `the event loop was blocked for ${Math.round(blockedMs)} ms, longer than the lease. Move long computations into a worker thread, or increase ttl.${unitHint(blockedMs)}`;
}
