import type { KeyList } from '../../common/input/key.js';
import type { LockCall } from '../input/lock-call.js';

export interface AnnouncedRelease {
  /** Settles when the key has been released. */
  readonly released: Promise<unknown>;
  /** Whether the release waits for the running code, which therefore must not wait for it. */
  awaitsCaller?(): boolean;
  /** Reports a call that was skipped because the release took too long. */
  onSkipped?(call: LockCall): void;
}

/**
 * The keys whose holder has its result and is about to release them. A caller cannot await that release if it got the
 * result from an Observable, or if a commit keeps the lock, so its next single attempt would find the key busy.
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

  /** Resolves when the announced releases of these keys have ended; undefined if there are none. Never rejects. */
  whenReleased(wanted: KeyList): Promise<unknown> | undefined {
    if (this.byKey.size === 0) return undefined;
    const pending = wanted.flatMap(({ key }) => this.of(key)).map(({ released }) => released);
    // One release can lead to another: the lease of an Observable may pass its lock to a commit.
    return pending.length > 0 ? Promise.allSettled(pending).then(() => this.whenReleased(wanted)) : undefined;
  }
}
