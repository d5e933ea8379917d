import type { Clock, Timer } from '../../common/clock.js';
import type { Event } from './client/messages.js';
import type { WatchListener, Watched, Watcher } from './client/watcher.js';

/** So many who went of late are remembered, for whoever joined just before and has not come to listen yet. */
const REMEMBERED = 64;
/** The next one of this process mostly comes at once, and would have to begin anew. */
const IDLE_MS = 100;

/** One who waits in the line. */
export interface Follower {
  /** By which it knows the line. */
  readonly revision: bigint;
  /** These have gone, in one step, after that revision. */
  onGone(names: ReadonlySet<string>): void;
  /** Somebody may have gone unnoticed. */
  onGap(): void;
}

interface Departure {
  readonly revision: bigint;
  readonly names: ReadonlySet<string>;
}

/** Tells those of this process who wait in the line of a key of all who leave it, in the order in which they do. */
export class LineWatch implements WatchListener {
  private readonly followers = new Set<Follower>();
  private readonly departures: Departure[] = [];
  /** Nothing that came after this revision has been missed; undefined until it is known. */
  private since: bigint | undefined;
  private wasBroken = false;
  private readonly unwatch: () => void;
  private timer: Timer | undefined;

  constructor(
    line: Watched,
    watcher: Watcher,
    private readonly clock: Clock,
    private readonly onIdle: () => void,
  ) {
    this.unwatch = watcher.watch({ ...line, filters: ['NOPUT'] }, this);
  }

  /** @returns what ends it */
  follow(follower: Follower): () => void {
    this.followers.add(follower);
    if (this.since !== undefined && this.since > follower.revision) follower.onGap();
    else for (const departure of this.departures) tell(follower, departure);
    return () => {
      if (this.followers.delete(follower) && this.followers.size === 0) this.rest();
    };
  }

  onBegin(revision: bigint): void {
    this.since = revision;
    this.departures.length = 0;
    for (const follower of this.followers)
      if (this.wasBroken || follower.revision < revision) follower.onGap();
  }

  onBreak(): void {
    this.wasBroken = true;
    this.since = undefined;
    this.departures.length = 0;
  }

  onEvents(events: readonly Event[]): void {
    // what happened in one step comes in one message
    for (const [revision, names] of byRevision(events)) {
      const departure = { revision: BigInt(revision), names };
      this.departures.push(departure);
      if (this.departures.length > REMEMBERED) this.since = this.departures.shift()!.revision;
      for (const follower of this.followers) tell(follower, departure);
    }
  }

  close(): void {
    this.timer?.clear();
    this.unwatch();
  }

  private rest(): void {
    this.timer ??= this.clock.setTimer(
      () => {
        this.timer = undefined;
        if (this.followers.size > 0) return;
        this.close();
        this.onIdle();
      },
      IDLE_MS,
      true,
    );
  }
}

function tell(follower: Follower, { revision, names }: Departure): void {
  if (revision > follower.revision) follower.onGone(names);
}

function byRevision(events: readonly Event[]): Map<string, Set<string>> {
  const all = new Map<string, Set<string>>();
  for (const { kv } of events) {
    const names = all.get(kv.modRevision);
    if (names) names.add(kv.key);
    else all.set(kv.modRevision, new Set([kv.key]));
  }
  return all;
}
