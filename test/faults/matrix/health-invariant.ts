import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor } from './actor.js';
import { nowMs } from './monotonic.js';

/** Health may stay `up` through a shorter or smaller series of failures. */
const TOLERATED = { failures: 10, ms: 3_000 };
/** Failures count as recent for 10 s; the rest allows for a loaded machine. */
const RECOVERY_LIMIT_MS = 30_000;

type Report = (text: string) => void;

/** Checks I9 over one unbroken series of failed acquisitions of one actor. */
export class FailureSeries {
  private failures = 0;
  private sinceMs: number | undefined;
  isDecided = false;

  constructor(
    private readonly actor: Actor,
    private readonly report: Report,
  ) {}

  /** Reads the actor's health after a failed acquisition. */
  async add(failure: string): Promise<void> {
    if (this.isDecided) return;
    const ms = nowMs() - (this.sinceMs ??= nowMs());
    const health = await this.actor.health();
    if (health?.status !== 'up') {
      this.isDecided = true;
      if (health && !health.error) this.report(`${this.actor.name} is ${health.status} without a reason`);
    } else if (++this.failures > TOLERATED.failures && ms > TOLERATED.ms) {
      this.isDecided = true;
      this.report(`${this.actor.name} is up after ${this.failures} failed acquisitions: ${failure}`);
    }
  }
}

/** Checks the second half of I9: health returns to `up`, without further traffic. */
export async function expectHealthy(actor: Actor, report: Report): Promise<void> {
  const endMs = nowMs() + RECOVERY_LIMIT_MS;
  for (;;) {
    const health = await actor.health();
    if (!health || health.status === 'up') return;
    if (nowMs() > endMs) return report(`${actor.name} stays ${health.status}: ${health.error}`);
    await sleep(100);
  }
}
