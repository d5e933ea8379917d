import type { KeyList } from '../../common/input/key.js';

/**
 * The keys whose holder has its result and is about to release them. A caller cannot await that release if it got the
 * result from an Observable, so its next single attempt would find the key busy.
 */
export class AnnouncedReleases {
  private readonly byKey = new Map<string, Promise<unknown>>();

  /** @param released settles when the key has been released */
  add(key: string, released: Promise<unknown>): void {
    const forget = (): void => {
      if (this.byKey.get(key) === released) this.byKey.delete(key);
    };
    this.byKey.set(key, released);
    released.then(forget, forget);
  }

  /** Resolves when the announced releases of these keys have ended; undefined if there are none. Never rejects. */
  of(wanted: KeyList): Promise<unknown> | undefined {
    if (this.byKey.size === 0) return undefined;
    const releases = wanted.flatMap(({ key }) => this.byKey.get(key) ?? []);
    return releases.length > 0 ? Promise.allSettled(releases) : undefined;
  }
}
