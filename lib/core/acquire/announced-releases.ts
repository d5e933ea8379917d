import { unlessAborted } from '../../common/async/abort.js';
import type { KeyList } from '../../common/input/key.js';
import type { Clock } from '../../common/time/clock.js';
import { outcomeOf } from '../backend-calls/outcome.js';
import type { LockCall } from '../input/lock-call.js';
import type { ResolvedSettings } from '../input/settings.js';

type Settings = Pick<ResolvedSettings, 'clock' | 'ttlMs'>;

const BRIEF_MS = 200;

export interface AnnouncedRelease {
  /** Settles when the key has been released. */
  readonly released: Promise<unknown>;
  /** How long a single attempt that has waited for the earlier ones waits for it, if not briefly. */
  readonly limitMs?: (waitedMs: number) => number;
  /** Whether the release waits for the running code, which therefore must not wait for it. */
  awaitsCaller?(): boolean;
  /** Reports a call that was skipped because the release took too long. */
  onSkipped?(call: LockCall): void;
}

/**
 * The keys whose holder has its result and is about to release them. A caller cannot await that release if it got the
 * result from an Observable, or if a commit or a postponed call keeps the lock, so its next single attempt would find
 * the key busy.
 */
export class AnnouncedReleases {
  private readonly byKey = new Map<string, Set<AnnouncedRelease>>();

  add(key: string, release: AnnouncedRelease): void {
    const releases = this.byKey.get(key) ?? new Set();
    const forget = (): void => {
      if (releases.delete(release) && releases.size === 0) this.byKey.delete(key);
    };
    this.byKey.set(key, releases.add(release));
    release.released.then(forget, forget);
  }

  /** The pending releases of a key that the running code can wait for. */
  of(key: string): AnnouncedRelease[] {
    return [...(this.byKey.get(key) ?? [])].filter((release) => !release.awaitsCaller?.());
  }

  /**
   * Resolves when the releases of these keys have ended, or one is overdue; undefined if there are none. Never rejects.
   */
  whenReleased(
    wanted: KeyList,
    settings: Settings,
    signal: AbortSignal | undefined,
    call: LockCall,
  ): Promise<void> | undefined {
    if (this.byKey.size === 0 || call.wasPostponed) return undefined;
    const pending = (): AnnouncedRelease[] => wanted.flatMap(({ key }) => this.of(key));
    // `tryAcquire` promises not to wait.
    const maxMs = call.record?.hasCallback === false ? BRIEF_MS : settings.ttlMs;
    return pending().length > 0 ? awaitAll(pending, settings.clock, signal, maxMs) : undefined;
  }
}

async function awaitAll(
  pending: () => AnnouncedRelease[],
  clock: Clock,
  signal: AbortSignal | undefined,
  maxMs: number,
): Promise<void> {
  const startMs = clock.now();
  // One release can lead to another: the lease of an Observable may pass its lock to a commit.
  for (let releases = pending(); releases.length > 0; releases = pending())
    for (const { released, limitMs } of releases) {
      const waitedMs = clock.now() - startMs;
      const leftMs =
        limitMs === undefined ? BRIEF_MS - waitedMs : Math.min(limitMs(waitedMs), maxMs - waitedMs);
      const settled = (): Promise<unknown> => unlessAborted(signal, Promise.allSettled([released]));
      if (leftMs <= 0 || signal?.aborted || !(await outcomeOf(clock, leftMs, settled)).ok) return;
    }
}
