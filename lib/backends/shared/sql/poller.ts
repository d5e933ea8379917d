import type { Timer } from '../../../common/clock.js';
import type { Claim } from '../../../spi/lock-backend.js';
import type { HandedOver } from '../hints.js';
import { setImmediate } from '../../../common/native-scheduling.js';
import { PolledLine, type Crowd, type Waiter, type Waiting } from './polled-line.js';
import type { Dreamer, Holding } from './sleep.js';
import type { SqlSession } from './sql-session.js';

/** The others come next; the answer has to fit into what the database puts together (4,096 digits). */
const MOST_AT_ONCE = 1_000;
/** Lines that are due so soon are asked for as well. */
const SOON_MS = 2;

/**
 * Where nobody tells a waiter of its turn: asks for all lines of this process in one statement that changes nothing, often
 * for those that move and are nearly over, seldom for the others, and never all processes at one instant.
 */
export class Poller implements Crowd, Dreamer {
  private readonly lines = new Map<string, PolledLine>();
  private timer: Timer | undefined;
  private armedForMs = Infinity;
  private asking = false;
  private closed = false;
  /** Somebody ended the sleep, and nothing was asked since. */
  private isTold = false;
  /** The last turn came with the end of a sleep. */
  private wasWoken = false;

  constructor(private readonly session: SqlSession) {
    if (session.sleep) session.sleep.dreamer = this;
  }

  get size(): number {
    return this.lines.size;
  }

  get isWoken(): boolean {
    return this.wasWoken && this.session.sleep?.isAsleep === true;
  }

  /** Who is alone is told at once, which is one way to the server less; the sleep goes on when somebody has to wait. */
  wake(holding?: Holding): void {
    if (this.closed) return;
    this.wasWoken = true;
    this.isTold = true;
    const nowMs = this.session.clock.now();
    const [line, another] = this.lines.values();
    const [one, second] = line?.foremost() ?? [];
    const isAlone = line && one && !another && !second;
    if (holding) this.handOver(holding, nowMs);
    if (isAlone) return tell(one, line, 1, nowMs);
    // first, because whoever gives a key back now may be too late for what we are going to ask
    this.resume();
    for (const each of this.lines.values()) each.dueAtMs = nowMs;
    if (this.asking) return;
    this.timer?.clear();
    void this.ask();
  }

  /** Tells the waiter when it may be the claim's turn. */
  listen(claim: Claim, waiter: Waiter): void {
    const nowMs = this.session.clock.now();
    let line = this.lines.get(claim.key);
    if (!line) this.lines.set(claim.key, (line = new PolledLine(nowMs, this)));
    line.enter(claim, waiter, nowMs);
    this.session.sleep?.coverFor(claim);
    this.resumeFor(line);
    this.arm(line.dueAtMs);
  }

  /** The claim has just asked, and has to wait on. */
  asked({ key, owner }: Claim): void {
    const line = this.lines.get(key);
    if (!line) return;
    line.asked(owner, this.session.clock.now());
    this.resumeFor(line);
    this.arm(line.dueAtMs);
  }

  forget({ key, owner }: Claim): void {
    const line = this.lines.get(key);
    line?.leave(owner);
    if (line?.isEmpty) this.lines.delete(key);
    // whoever has the key now goes on first
    if (line && this.lines.size > 0) setImmediate(this.resume);
  }

  /** This process gave the key back, or a place in its line: whoever of its own is next need not wait to be asked for. */
  freed(key: string): void {
    const line = this.lines.get(key);
    if (!line) return;
    line.dueAtMs = this.session.clock.now();
    line.moved(line.dueAtMs);
    this.arm(line.dueAtMs);
  }

  close(): void {
    this.closed = true;
    this.lines.clear();
    this.timer?.clear();
  }

  /** If it is somebody's here. */
  private handOver({ key, owner, fence }: Holding, nowMs: number): void {
    const line = this.lines.get(key);
    const heir = line?.find(owner);
    if (line && heir) tell(heir, line, 1, nowMs, { fence });
  }

  private readonly resume = (): boolean => this.session.sleep?.resume() === true;

  /** That line was answered while nobody could wake this process: its key may have come free since. */
  private resumeFor(line: PolledLine): void {
    if (this.resume()) line.dueAtMs = this.session.clock.now();
  }

  private arm(dueAtMs: number): void {
    if (this.asking || this.closed || dueAtMs >= this.armedForMs) return;
    const { clock } = this.session;
    this.timer?.clear();
    this.timer = clock.setTimer(() => void this.ask(), Math.max(1, dueAtMs - clock.now()), true);
    this.armedForMs = dueAtMs;
  }

  private armForNext(): void {
    let dueAtMs = Infinity;
    for (const line of this.lines.values()) dueAtMs = Math.min(dueAtMs, line.dueAtMs);
    this.arm(dueAtMs);
  }

  private async ask(): Promise<void> {
    const { clock } = this.session;
    this.armedForMs = Infinity;
    const soonMs = clock.now() + SOON_MS;
    const due = new Map<Waiting, PolledLine>();
    for (const line of this.lines.values()) {
      if (line.dueAtMs > soonMs || due.size >= MOST_AT_ONCE) continue;
      for (const one of line.foremost().slice(0, MOST_AT_ONCE - due.size)) due.set(one, line);
      line.dueAtMs = Infinity;
    }
    // those for whom the timer was set have left
    if (due.size === 0) return this.armForNext();
    this.asking = true;
    const { isTold } = this;
    this.isTold = false;
    const answers = await this.turnsOf([...due.keys()].map(({ claim }) => claim));
    this.asking = false;
    if (this.closed) return;
    // whoever gave it back wakes nobody: he holds it together with others, or is of another release, or cannot
    if (!isTold && answers.includes('1')) this.wasWoken = false;
    const nowMs = clock.now();
    [...due].forEach(([one, line], nth) => {
      const digit = answers[nth];
      // who asked meanwhile, or left, is another one now
      if (digit !== undefined && line.has(one)) tell(one, line, Number(digit), nowMs);
    });
    for (const line of new Set(due.values())) line.plan(nowMs);
    this.armForNext();
  }

  /** Nothing when it fails: then those who wait show life by themselves, and learn by that. */
  private async turnsOf(claims: readonly Claim[]): Promise<string> {
    const keys = claims.map(({ key }) => key);
    const owners = claims.map(({ owner }) => owner);
    try {
      const [reply = ''] = await this.session.step('turn', `${claims.length} locks`, [keys, owners]);
      return reply;
    } catch {
      return '';
    }
  }
}

/** @param digit as the server answers: 1 for its turn, 0 for the first of the line, else one more than there are ahead */
function tell(one: Waiting, line: PolledLine, digit: number, nowMs: number, handedOver?: HandedOver): void {
  const ahead = Math.max(0, digit - 1);
  // 9 is that or more
  line.stands(one, digit === 9 ? Math.max(ahead, one.ahead) : ahead, nowMs);
  if (digit !== 1 || one.hinted) return;
  one.hinted = true;
  one.waiter.hint(handedOver);
}
