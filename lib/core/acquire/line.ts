import type { Busy, Claim, LockMode } from '../../spi/lock-backend.js';
import type { Legacy } from '../lease/turns.js';
import type { Failure } from '../outcome.js';
import { Followers } from './followers.js';

/**
 * While this process holds the key itself, the next of its callers waits so long before it takes a place in
 * the server's line. Most work is done sooner, and then its claim travels right behind the release and is
 * granted at once: one round trip for the whole hand-off, and no busy answer in between.
 */
const FOLLOW_UP_MS = 1;

/** One who stands in a line, as the line sees it. */
export interface LineMember {
  readonly mode: LockMode;
  /** True once the server said that it has to wait. */
  readonly waits: boolean;
  /** Who is in the way, by the last answer; and why the last call failed, if it did. */
  readonly busy: Busy | undefined;
  readonly failure: Failure | undefined;
  /** It is the head now: it may talk to the server, after that delay. */
  takeTurn(delayMs: number): void;
  /** Ends its wait if that is over, though its timer has not fired yet; says whether. */
  giveUpIfOver(): boolean;
  /** This process freed the key. */
  hintFromHere(): void;
  /** Has what another caller of this process gives back; false when it has to ask the server. */
  inherit(legacy: Legacy): boolean;
}

type News = Pick<LineMember, 'busy' | 'failure'>;

const NO_NEWS: News = { busy: undefined, failure: undefined };

/** So many idle lines stay, because their keys are often the next that are wanted. */
const KEPT = 64;

/** The lines of one service, by key. */
export class Lines {
  /** @param onCrowd told of a key that ever more callers wait for, at each doubling */
  constructor(readonly onCrowd: (key: string, waiting: number) => void) {}

  private readonly byKey = new Map<string, Line>();
  /** Those that fell idle last, in a ring; a line that was wanted meanwhile may be in there several times. */
  private readonly idle: Line[] = [];
  private lastAt = 0;

  /** To be entered, or told of a grant, at once. */
  of(key: string): Line {
    let line = this.byKey.get(key);
    if (!line) {
      line = new Line(key, this);
      this.byKey.set(key, line);
    }
    return line;
  }

  /** @internal Nobody has business with its key any more. */
  fellIdle(line: Line): void {
    if (this.idle[this.lastAt] === line) return;
    this.lastAt = (this.lastAt + 1) % KEPT;
    const oldest = this.idle[this.lastAt];
    this.idle[this.lastAt] = line;
    if (oldest?.isIdle && this.byKey.get(oldest.key) === oldest) this.byKey.delete(oldest.key);
  }
}

/**
 * The callers of one key in one process, first come, first served. Only its head talks to the server, so that
 * ten thousand local waiters are one there.
 */
export class Line {
  private head: LineMember | undefined;
  /** Most lines never have any. */
  private followers: Followers<LineMember> | undefined;
  /** Everybody who wants this key, those beside the line too. */
  private present = 0;
  private held = 0;
  /** Whoever of this process has it alone. */
  private holder: string | undefined;
  private lastNews = NO_NEWS;

  constructor(
    readonly key: string,
    private readonly lines: Lines,
  ) {}

  /** How many callers wait in this process. */
  get size(): number {
    return (this.head ? 1 : 0) + (this.followers?.size ?? 0);
  }

  get isAwaited(): boolean {
    return this.head !== undefined;
  }

  /** Whether this process has the key. */
  get isHeld(): boolean {
    return this.held > 0;
  }

  get isIdle(): boolean {
    return this.present === 0 && this.held === 0;
  }

  /**
   * Whether a claim may go to the server beside the head: those that do not exclude each other need not queue
   * behind each other, as long as nobody is known to wait.
   */
  admitsBeside(mode: LockMode): boolean {
    const { head } = this;
    return head !== undefined && mode !== 'exclusive' && head.mode === mode && !head.waits;
  }

  /** What those know who were told nothing: what the head was told, or the one before it, or that we have it ourselves. */
  get news(): News {
    if (this.head?.busy || this.head?.failure) return this.head;
    const { holder } = this;
    return this.held > 0 && holder ? { busy: { holder }, failure: undefined } : this.lastNews;
  }

  enter(): void {
    this.present++;
  }

  /** True when it is the head, and may talk to the server; else its turn comes by `takeTurn`. */
  join(member: LineMember): boolean {
    if (this.head) {
      if ((this.followers ??= new Followers()).add(member)) this.lines.onCrowd(this.key, this.size);
      return false;
    }
    this.head = member;
    return true;
  }

  /** For good; of those who entered, each does so once. */
  leave(member: LineMember): void {
    this.present--;
    if (this.head === member) this.moveUp(this.news);
    else this.followers?.delete(member);
    this.restIfIdle();
  }

  /** A member was granted the key; from here on the process holds it, once more. */
  granted({ mode, owner }: Claim): void {
    this.held++;
    this.holder = mode === 'exclusive' ? owner : undefined;
    this.lastNews = NO_NEWS;
  }

  /** The process gave one hold back, or lost it: a hint for the head that needs no message. */
  freed(): void {
    this.held--;
    this.head?.hintFromHere();
    this.restIfIdle();
  }

  /** The next in line has it from here on, without the server; false when that cannot be. */
  passOn(legacy: Legacy): boolean {
    if (!this.head?.inherit(legacy)) return false;
    this.held--;
    return true;
  }

  private moveUp(news: News): void {
    this.lastNews = this.held > 0 ? NO_NEWS : news;
    this.head = undefined;
    for (let next = this.followers?.next(); next; next = this.followers?.next()) {
      // else each of many who came together would ask once more, one after another, when their time is over
      if (next.giveUpIfOver()) continue;
      this.followers?.delete(next);
      this.head = next;
      next.takeTurn(this.held > 0 && next.mode === 'exclusive' ? FOLLOW_UP_MS : 0);
      return;
    }
  }

  private restIfIdle(): void {
    if (!this.isIdle) return;
    this.lastNews = NO_NEWS;
    this.followers = undefined;
    this.lines.fellIdle(this);
  }
}
