/** Decides how long a guarded Observable stays subscribed, and locked, after its request was abandoned. */
import type { Timer } from '../../common/clock.js';
import { enclosingScopes, type Scope } from '../../core/context/context.js';
import type { Lease } from '../../core/lease/lease.js';
import { abandonedCall } from '../../nest/requests/abandoned-call.js';
import { isStreamingCall, type HandlerCall } from '../../nest/requests/handler-call.js';
import { rawResponseOf } from '../../nest/requests/handler-response.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { GuardedCall } from './guarded-call.js';
import { ttlOf } from './returned-stream.js';

/** The leases under which the Observable of a once-per-key handler runs, including that handler's own. */
const aroundOnceHandlers = new WeakSet<Lease>();

/**
 * Unsubscribing does not stop remote work, such as that of `ClientProxy.send()`; it only hides its end. Work that leads
 * to one response is therefore awaited, for `atMost` or one TTL. A stream ends with its client.
 */
export class AbandonedWork {
  isOverdue = false;
  private request: HandlerCall | undefined;
  private timer: Timer | undefined;
  private values = 0;
  /** Empty unless the work is that of a once-per-key handler. */
  private readonly scopes: readonly Scope[];
  private releaseInterceptors: (() => void) | undefined;

  /** Call in the async context of the lease. */
  constructor(
    private readonly context: Pick<RuntimeContext, 'clock' | 'log'>,
    private readonly lease: Lease,
    private readonly call: GuardedCall,
  ) {
    this.scopes = call.once && call.request ? enclosingScopes() : [];
    for (const scope of this.scopes) aroundOnceHandlers.add(scope.lease);
  }

  get isAwaited(): boolean {
    return this.request !== undefined && !this.isOverdue && !isStream(this.request, this.values > 1);
  }

  onValue(): void {
    this.values++;
  }

  /** Call synchronously, while the subscriber leaves. */
  onUnsubscribe(onOverdue: () => void): void {
    const { call, context } = this;
    // The outcome of a once-per-key handler also counts after a timeout, so its other guards keep their locks too.
    const request = abandonedCall() ?? (aroundOnceHandlers.has(this.lease) ? call.request : undefined);
    if (!request || isStream(request, this.values > 0)) return;
    this.request = request;
    this.retainInterceptors();
    const giveUp = (): void => {
      this.isOverdue = true;
      onOverdue();
    };
    this.timer = context.clock.setTimer(giveUp, this.limitMs, true);
  }

  /** @param isCutShort whether the source was unsubscribed before it had ended */
  onEnd(isCutShort: boolean): void {
    const { site, once } = this.call;
    this.timer?.clear();
    this.releaseInterceptors?.();
    // Only HTTP proves that a source without values is not a quiet stream.
    if (!isCutShort || !this.isOverdue || (!once && this.request?.type !== 'http')) return;
    this.context.log.warn(
      `The Observable of ${site} was still running ${this.limitMs} ms after its request was abandoned, so it was unsubscribed and its key is free. Remote work may continue beside the next call; increase ${once ? 'ttl' : 'atMost'} to wait longer.`,
    );
  }

  /** A lock interceptor outside a timeout sees only the timeout's error, and would release its lock. */
  private retainInterceptors(): void {
    const work = new Promise<void>((resolve) => {
      this.releaseInterceptors = () => {
        for (const { handler } of this.scopes) handler?.running.delete(work);
        resolve();
      };
    });
    for (const { handler } of this.scopes) handler?.running.add(work);
  }

  private get limitMs(): number {
    return this.call.atMostMs ?? ttlOf(this.lease);
  }
}

/** An ordinary HTTP route responds with the last value. Gateways and microservices send each one. */
function isStream(request: HandlerCall, continuesAfterValue: boolean): boolean {
  if (isStreamingCall(request)) return true;
  const response = rawResponseOf(request);
  return response ? response.headersSent && !response.writableEnded : continuesAfterValue;
}
