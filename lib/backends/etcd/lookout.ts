import type { Clock } from '../../common/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import { obstacleOf } from '../shared/standing.js';
import type { Watcher } from './client/watcher.js';
import type { Entry, EntryNames } from './entry.js';
import { LineWatch } from './line-watch.js';
import { SHORT_LINE, type Look } from './lines.js';

/** What those who wait in this process look out for. */
export class Lookouts {
  private readonly lines = new Map<string, LineWatch>();

  constructor(
    readonly names: EntryNames,
    readonly watcher: Watcher,
    private readonly clock: Clock,
  ) {}

  line(key: string): LineWatch {
    let line = this.lines.get(key);
    if (!line) {
      line = new LineWatch(this.names.lineOf(key), this.watcher, this.clock, () => this.lines.delete(key));
      this.lines.set(key, line);
    }
    return line;
  }

  close(): void {
    for (const line of this.lines.values()) line.close();
    this.lines.clear();
  }
}

/** Who is told. */
export interface Waiting {
  /** All who were before it have gone, and it has not. */
  onClear(): void;
  /** Something happened, and only a look tells what it means. */
  onNews(): void;
}

/** What one who waits looks out for. */
export class Lookout {
  /** What is in the way; undefined when all of the line is watched. */
  obstacle: Entry | undefined;
  private unwatch: (() => void) | undefined;

  constructor(
    private readonly lookouts: Lookouts,
    private readonly waiting: Waiting,
  ) {}

  /** @param at its place in the line */
  watch(claim: Claim, look: Look, at: number): void {
    const { line, isWhole } = look;
    const { node } = obstacleOf(line, at);
    // in a longer one every departure would be told to very many
    const isTold = claim.mode === 'exclusive' && isWhole && at < SHORT_LINE;
    const isWatched = this.unwatch !== undefined && node?.name === this.obstacle?.name;
    this.obstacle = node;
    // a new watch may come with news, and with another look
    if (isWatched && !isTold) return;
    this.ignore();
    if (isTold) this.follow(claim, look, at);
    else this.watchOne(claim, look, node);
  }

  ignore(): void {
    this.unwatch?.();
    this.unwatch = undefined;
  }

  /** Whoever is not alone with others goes by who has gone: nobody comes in before it. */
  private follow({ key }: Claim, { line, revision }: Look, at: number): void {
    const own = line[at]?.name ?? '';
    let ahead = line.slice(0, at);
    // After a gap its own entry may be gone, so only a new read can grant the lock.
    let hasGap = false;
    const onGone = (names: ReadonlySet<string>): void => {
      if (hasGap || names.has(own)) return this.waiting.onNews();
      ahead = ahead.filter(({ name }) => !names.has(name));
      this.obstacle = ahead.at(-1) ?? this.obstacle;
      if (ahead.length === 0) this.waiting.onClear();
    };
    const onGap = (): void => {
      hasGap = true;
      this.waiting.onNews();
    };
    this.unwatch = this.lookouts.line(key).follow({ revision, onGone, onGap });
  }

  private watchOne({ key, mode }: Claim, look: Look, node: Entry | undefined): void {
    const { names, watcher } = this.lookouts;
    const where = node ? { key: node.name } : names.lineOf(key);
    const what = mode === 'permits' && node ? where : { ...where, filters: ['NOPUT'] as const };
    let wasBroken = false;
    this.unwatch = watcher.watch(what, {
      onBreak: () => void (wasBroken = true),
      onBegin: (revision) => (wasBroken || revision > look.revision) && this.waiting.onNews(),
      onEvents: () => this.waiting.onNews(),
    });
  }
}
