import type { DocumentCollection } from '../../spi/document-link.js';
import { unwrap } from './envelope.js';

/** With random checks at this rate, at most about a quarter of a collection is expired in the long run. */
const CHECKS_PER_CREATION = 4;
/** The creations between sweeps double within these bounds, because a listing can take hundreds of requests. */
const MIN_INTERVAL = 8;
const MAX_INTERVAL = 128;
/** Small, because each document may have a megabyte. */
const READ_BATCH = 16;
/** Bounds both the backlog of checks and the names held in memory. */
const MAX_CANDIDATES = 10_000;

/**
 * Deletes expired documents at a rate proportional to creation, so an idle collection causes no requests. Checks
 * documents in random order: with a fixed order, short-lived processes would never get past the first live ones.
 */
export class ExpirySweeper {
  private candidates: string[] = [];
  private creations = 0;
  private nextSweep = 0;
  private pendingChecks = 0;
  private isStopped = false;
  private running: Promise<void> | undefined;

  constructor(
    private readonly collection: DocumentCollection,
    private readonly onError: (error: unknown) => void,
  ) {}

  /** Resolves when the current sweep, if any, has ended. Never rejects. */
  get idle(): Promise<void> {
    return this.running ?? Promise.resolve();
  }

  /** Sweeps in advance, starting with the first creation, because the process may not live to see a second. */
  onCreated(): void {
    if (this.creations++ < this.nextSweep) return;
    const interval = Math.min(Math.max(this.nextSweep, MIN_INTERVAL), MAX_INTERVAL);
    this.nextSweep += interval;
    const checks = this.pendingChecks + interval * CHECKS_PER_CREATION;
    this.pendingChecks = Math.min(checks, MAX_CANDIDATES);
    this.running ??= this.sweep()
      .catch((error: unknown) => {
        if (!this.isStopped) this.onError(error);
      })
      .finally(() => (this.running = undefined));
  }

  stop(): void {
    this.isStopped = true;
  }

  private async sweep(): Promise<void> {
    while (this.pendingChecks > 0 && !this.isStopped) {
      if (this.candidates.length === 0) {
        this.candidates = await this.sampleNames();
        this.pendingChecks = Math.min(this.pendingChecks, this.candidates.length);
        continue;
      }
      const names = this.candidates.splice(-Math.min(READ_BATCH, this.pendingChecks));
      this.pendingChecks -= names.length;
      await this.deleteExpired(names);
    }
  }

  /** Returns a uniform sample in random order: a Fisher-Yates shuffle of which only the start is kept. */
  private async sampleNames(): Promise<string[]> {
    const sample: string[] = [];
    let seen = 0;
    for await (const page of this.collection.list('')) {
      if (this.isStopped) break;
      for (const name of page) {
        const index = Math.floor(Math.random() * ++seen);
        if (seen <= MAX_CANDIDATES) sample.push(sample[index] ?? name);
        if (index < MAX_CANDIDATES) sample[index] = name;
      }
    }
    return sample;
  }

  private async deleteExpired(names: readonly string[]): Promise<void> {
    const { nowMs, documents } = await this.collection.read(names.map((name) => ({ name })));
    if (this.isStopped) return;
    const expired = documents
      .filter((document) => document !== undefined)
      .filter(({ text = '' }) => (unwrap(text)?.untilMs ?? Infinity) < nowMs);
    // Conditional, so that a document that was rewritten since the read survives.
    await Promise.all(expired.map(({ name, version }) => this.collection.compareAndSet(name, version, null)));
  }
}
