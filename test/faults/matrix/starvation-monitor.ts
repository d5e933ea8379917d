import { readFileSync } from 'node:fs';
import { nowMs } from './monotonic.js';

const SAMPLE_MS = 20;
/** A process stays slow after starvation, for this fraction of its length. */
const AFTERMATH = 0.1;
/** Longer than any checked interval. */
const KEPT_MS = 120_000;

interface Sample {
  readonly atMs: number;
  /** The cumulative run-queue wait by process id. */
  readonly waitedMs: ReadonlyMap<number, number>;
  /** The cumulative CPU steal time of a virtual machine. */
  readonly stolenMs: number;
}

/**
 * Measures CPU starvation: the kernel's run-queue wait of each process, plus steal time, which that excludes. Only
 * delays beyond it count against the library. Outside Linux, only this process's event-loop delay is measured.
 */
export class StarvationMonitor implements Disposable {
  private samples: Sample[] = [];
  private readonly timer: NodeJS.Timeout;

  /** @param pids returns the processes to sample */
  constructor(private readonly pids: () => readonly number[]) {
    this.sample();
    this.timer = setInterval(() => this.sample(), SAMPLE_MS);
  }

  /**
   * Sums the starvation of these processes, this one (which runs the proxies) and the most starved server, plus a tenth
   * for the aftermath.
   */
  stolenMs(pids: readonly number[], servers: readonly number[], fromMs: number, toMs: number): number {
    if (toMs > (this.samples.at(-1)?.atMs ?? 0)) this.sample();
    const before = this.samples.findLast(({ atMs }) => atMs <= fromMs) ?? this.samples[0];
    const after = this.samples.find(({ atMs }) => atMs >= toMs) ?? this.samples.at(-1);
    if (!before || !after) return 0;
    const waited = (pid: number): number =>
      Math.max(0, (after.waitedMs.get(pid) ?? 0) - (before.waitedMs.get(pid) ?? Infinity));
    const own =
      Math.max(waited(process.pid), this.ownDelayMs(fromMs, toMs)) + after.stolenMs - before.stolenMs;
    const sum = pids.reduce((ms, pid) => ms + waited(pid), own + Math.max(0, ...servers.map(waited)));
    return sum * (1 + AFTERMATH);
  }

  [Symbol.dispose](): void {
    clearInterval(this.timer);
  }

  /** The event-loop delay of this process. */
  private ownDelayMs(fromMs: number, toMs: number): number {
    let sum = 0;
    for (let at = 1; at < this.samples.length; at++) {
      const [before, after] = [this.samples[at - 1], this.samples[at]];
      if (!before || !after || after.atMs < fromMs || before.atMs > toMs) continue;
      sum += Math.max(0, after.atMs - before.atMs - 2 * SAMPLE_MS);
    }
    return sum;
  }

  private sample(): void {
    const atMs = nowMs();
    const waitedMs = new Map<number, number>();
    for (const pid of [process.pid, ...this.pids()]) {
      const ms = waitedMsOf(pid);
      if (ms !== undefined) waitedMs.set(pid, ms);
    }
    this.samples.push({ atMs, waitedMs, stolenMs: stolenByHostMs() });
    if ((this.samples[0]?.atMs ?? atMs) < atMs - 2 * KEPT_MS)
      this.samples = this.samples.filter((sample) => sample.atMs > atMs - KEPT_MS);
  }
}

/** The eighth figure of the first line is steal, of all cores, in hundredths of a second. */
function stolenByHostMs(): number {
  try {
    return Number(readFileSync('/proc/stat', 'utf8').split('\n', 1)[0]?.split(/\s+/)[8] ?? 0) * 10;
  } catch {
    return 0;
  }
}

function waitedMsOf(pid: number): number | undefined {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[1]) / 1e6;
  } catch {
    return undefined;
  }
}
