/** Reports fencing tokens that go backwards, a sign of data loss on the server. */
import { BackendError } from '../../spi/backend-error.js';
import { quote } from '../../common/errors/errors.js';
import type { Grant } from '../../spi/lock-backend.js';

/** Keys per generation. Two generations are kept, which approximates an LRU cache without reordering. */
const GENERATION_SIZE = 1_000;
const MIN_REPORT_INTERVAL_MS = 1_000;

interface Highest {
  fence: bigint;
  receivedAtMs: number;
}

/** Compares tokens per key, because backends guarantee no order across keys. */
export class FenceMonitor {
  private recent = new Map<string, Highest>();
  private older = new Map<string, Highest>();
  private reportedAtMs = -Infinity;

  constructor(private readonly report: (error: BackendError) => void) {}

  /**
   * @param name the caller's key
   * @param startMs when the acquisition began; a retry may return the token of its first request
   */
  granted(name: string, { claim: { key }, fence }: Grant, startMs: number, nowMs: number): void {
    const highest = this.recent.get(key) ?? this.promote(key);
    if (!highest) return this.remember(key, { fence, receivedAtMs: nowMs });
    if (fence > highest.fence) {
      highest.fence = fence;
      highest.receivedAtMs = nowMs;
      return;
    }
    // Concurrent acquisitions may complete in any order.
    if (startMs <= highest.receivedAtMs) return;
    // The other keys would report the same data loss.
    this.recent.clear();
    this.older.clear();
    this.remember(key, { fence, receivedAtMs: nowMs });
    if (nowMs - this.reportedAtMs < MIN_REPORT_INTERVAL_MS) return;
    this.reportedAtMs = nowMs;
    this.report(
      new BackendError(
        `Fencing tokens went backwards: ${quote(name)} was granted ${fence} after ${highest.fence}. The lock server has probably lost data or been restored from a backup, so resources that check tokens may reject the new holders. Reset their stored tokens once the earlier holders have stopped.`,
        'denied',
        { code: 'FENCE_WENT_BACKWARDS' },
      ),
    );
  }

  private promote(key: string): Highest | undefined {
    const highest = this.older.get(key);
    if (highest) this.remember(key, highest);
    return highest;
  }

  private remember(key: string, highest: Highest): void {
    if (this.recent.size >= GENERATION_SIZE)
      [this.older, this.recent] = [this.recent, new Map<string, Highest>()];
    this.recent.set(key, highest);
  }
}
