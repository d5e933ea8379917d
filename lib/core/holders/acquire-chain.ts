import { executionAsyncResource } from 'node:async_hooks';
import { privateStorage } from '../../common/async-storage.js';
import { enterStore } from '../../common/enter-store.js';

const FIRST_PAUSE_AFTER = 1_000;
const BACKOFF_FACTOR = 4;

/**
 * Carries an `acquire` call to the rest of its caller, because its lease has no callback that could. A later call in
 * that context then shows what the holder waits for.
 *
 * Before Node.js 24, an AsyncLocalStorage in use slows down every promise of the process, by about 2 µs per lock. A hot
 * loop that uses one key at a time has nothing to link, so the chain pauses until calls for different keys overlap. A
 * lock that was acquired during the pause is not linked to the later calls of its holder. Each such miss delays the next pause.
 */
export class AcquireChain<Call> {
  private readonly storage = privateStorage<Call>('acquire-chain');
  private callsSinceOverlap = 0;
  private pauseAfter = FIRST_PAUSE_AFTER;
  private isPaused = false;

  /** The last call in this async context. */
  get last(): Call | undefined {
    return this.isPaused ? undefined : this.storage.getStore();
  }

  /** Call when any acquisition starts while the service holds or awaits another key. */
  noteOverlap(): void {
    if (this.isPaused) this.pauseAfter *= BACKOFF_FACTOR;
    this.isPaused = false;
    this.callsSinceOverlap = 0;
  }

  /** @param isHot whether such keys are acquired hundreds of times per second */
  enter(call: Call, isHot: boolean): void {
    if (this.isPaused) return;
    this.isPaused = ++this.callsSinceOverlap > this.pauseAfter && isHot;
    if (this.isPaused) this.storage.disable();
    // A promise has no later callbacks that could inherit the call.
    else if (executionAsyncResource() instanceof Promise) this.storage.enterWith(call);
    else enterStore(this.storage, call);
  }
}
