/** Writes the marker of one successful call. */
import { Backoff } from '../../common/time/backoff.js';
import { errorMessage } from '../../common/errors/errors.js';
import { pause } from '../../common/time/timeouts.js';
import { detached } from '../../core/context/scope-storage.js';
import type { ResolvedLockOptions } from '../../core/input/options.js';
import type { HeldLock } from '../../core/lease/held-lock.js';
import { HeldLease } from '../../core/lease/lease.js';
import type { OnceMarkers } from '../../core/server/once-markers.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { OnceGate } from './once-gate.js';
import type { LockCall } from '../../core/input/lock-call.js';

/** How long the marker of finished work is retried in the background, during an outage. */
const RETRY_MS = 300_000;
const RETRY_BACKOFF = { initialMs: 100, maxMs: 1_000 };

/** The marker that a successful call leaves. */
export interface Marker {
  readonly key: string;
  readonly withinMs: number;
  readonly options: ResolvedLockOptions;
  readonly call: LockCall;
}

/**
 * Only a confirmed release proves that the marker is durable. A read does not: Redis shows a marker that no replica has
 * yet, and that a failover would lose.
 */
export class MarkerWriter {
  /** The lock whose release has an unknown outcome. */
  private unconfirmed: HeldLock | undefined;

  constructor(
    private readonly marker: Marker,
    private readonly context: Pick<RuntimeContext, 'clock' | 'shutdown'>,
    private readonly gate: OnceGate,
    private readonly markers: OnceMarkers,
  ) {}

  /**
   * Releases the lease, even a lost one, and resolves with whether the marker is confirmed. Never rejects.
   *
   * @param onUnconfirmed called if that release does not confirm the marker. A further attempt may then find the marker
   *   of a call that has repeated the work
   */
  write(lease: HeldLease, onUnconfirmed: () => void): Promise<boolean> {
    const again = async (): Promise<boolean> => {
      onUnconfirmed();
      return (await this.writeAgain(0).catch(() => undefined)) === 'confirmed';
    };
    return this.release(lease).then((isConfirmed) => isConfirmed || again());
  }

  /** Resolves with undefined once the marker is confirmed, or with the reason for giving up. Never rejects. */
  async retry(): Promise<string | undefined> {
    const { clock, shutdown } = this.context;
    const untilMs = clock.now() + Math.min(this.marker.withinMs, RETRY_MS);
    const backoff = new Backoff(RETRY_BACKOFF);
    try {
      do {
        const result = await this.writeAgain(Math.max(0, Math.ceil(untilMs - clock.now())));
        if (result === 'confirmed') return undefined;
        if (result === 'not-granted') break;
        await pause(clock, backoff.nextMs(), shutdown.drained);
      } while (clock.now() < untilMs && !shutdown.drained.aborted);
      return 'the lock server did not confirm its marker';
    } catch (error) {
      return errorMessage(error).replace(/\.$/, '');
    }
  }

  private async writeAgain(waitMs: number): Promise<'confirmed' | 'unconfirmed' | 'not-granted'> {
    const { key, options, call } = this.marker;
    const entry = await detached(() =>
      this.gate.enter(key, { ...options, waitMs, signal: undefined }, { ...call, failsFast: false }, true),
    );
    if (entry !== 'duplicate' && !(entry instanceof HeldLease)) return 'not-granted';
    const isConfirmed = await (entry === 'duplicate' ? this.confirmExisting() : this.release(entry));
    return isConfirmed ? 'confirmed' : 'unconfirmed';
  }

  private async release(lease: HeldLease): Promise<boolean> {
    const [hold] = lease.holdsByKey.values();
    lease.lingerAtLeast(this.marker.withinMs);
    try {
      if ((await lease.release()) && !hold?.wasGoneOnRetry) return true;
    } catch {
      // The caller writes the marker again, and warns if that fails too.
    }
    this.unconfirmed = hold;
    return false;
  }

  private async confirmExisting(): Promise<boolean> {
    const { unconfirmed, markers } = this;
    const outcome = unconfirmed && (await markers.repeatRelease(unconfirmed));
    // The marker is another call's, or has just been lost.
    return outcome === 'gone' ? markers.isDone(this.marker.key) : outcome === 'released';
  }
}
