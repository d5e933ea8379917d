/** Renews the visibility timeouts of received messages. */
import type { LockEvent } from '../../core/telemetry/events.js';
import { deadlineOf, HeldLock } from '../../core/lease/held-lock.js';
import { LeaseRenewer } from '../../core/lease/lease-renewer.js';
import type { RuntimeEvents } from '../../runtime/runtime-context.js';
import { BackendError } from '../../spi/backend-error.js';
import { LockLostError, type LossReason } from '../../common/errors/errors.js';
import type { Grant, RenewOutcome } from '../../spi/lock-backend.js';
import type { TimedDelivery } from './pending-receive.js';
import type { QueueStore } from '../queue-store.js';
import type { QueueContext } from '../request-sender.js';

const LOSS_REASONS: Readonly<Record<LossReason, string>> = {
  gone: 'it was redelivered or removed',
  silent: 'no renewal was confirmed within its visibility timeout, so it may have been redelivered',
  shutdown: 'the application was shut down',
};

/** The share of its visibility timeout that a prefetched message must have left to be handled. */
const MIN_REMAINING_SHARE = 0.25;

/** The lease on a received message. */
export class MessageLease extends HeldLock {
  /** The `@Consumes` method that handles it. */
  site: string | undefined;
  /** Whether a settlement had an unknown outcome, and so may have ended the delivery. */
  mayBeSettled = false;
  private interruption: AbortController | undefined;

  override get signal(): AbortSignal {
    return this.abortController().signal;
  }

  /** Aborts the signal while the message stays hidden from other consumers. */
  interrupt(reason: Error = this.lossBy('shutdown')): void {
    this.abortController().abort(reason);
  }

  private abortController(): AbortController {
    if (this.interruption) return this.interruption;
    const controller = new AbortController();
    if (this.loss) controller.abort(this.loss);
    else this.onLoss(() => controller.abort(this.loss));
    return (this.interruption = controller);
  }

  protected override lossBy(reason: LossReason): LockLostError {
    const { name: key, grant } = this;
    const isFoundBySettlement = reason === 'gone' && this.state === 'released';
    const consequence = isFoundBySettlement ? 'Settling it had no effect.' : 'Stop processing it.';
    return new LockLostError(
      `This consumer no longer holds the message ${grant.claim.owner} of the queue ${key}: ${LOSS_REASONS[reason]}. ${consequence}`,
      { key, reason, fence: grant.fence },
    );
  }
}

/**
 * Keeps unsettled messages hidden from other consumers, using the batched lease renewal of locks. Prefetched messages have
 * requests of their own, because a batch is confirmed as a whole and theirs can take many round trips.
 */
export class VisibilityRenewer {
  private readonly renewer: LeaseRenewer;
  private readonly prefetched: LeaseRenewer;

  constructor(
    private readonly context: QueueContext,
    store: QueueStore,
    private readonly events: RuntimeEvents,
  ) {
    const { clock, calls } = context;
    const backend = {
      renew: (grants: readonly Grant[]): Promise<readonly RenewOutcome[]> =>
        store.renew(
          grants.map(({ claim, fence }) => {
            return { queue: claim.key, id: claim.owner, fence: String(fence), visibilityMs: claim.ttlMs };
          }),
        ),
      serverOf: (queue: string): unknown => store.serverOf(queue),
      inspect: (): Promise<never> =>
        Promise.reject(new BackendError('Messages cannot be inspected.', 'denied')),
    };
    const onLost = (hold: HeldLock, reason: LossReason): void =>
      this.reportLoss(hold as MessageLease, reason);
    const onAlert = (event: LockEvent): void => this.reportLongHold(event);
    this.renewer = new LeaseRenewer(clock, backend, calls, calls.limitMs, onLost, onAlert);
    // Their renewal is limited by the visibility timeout alone, and their long wait is no sign of a hung handler.
    this.prefetched = new LeaseRenewer(clock, backend, calls, Infinity, onLost, () => undefined);
  }

  get size(): number {
    return this.renewer.size + this.prefetched.size;
  }

  hold(queue: string, received: TimedDelivery, visibilityMs: number, renews: boolean): MessageLease {
    const hold = this.leaseOn(grantOf(queue, received, visibilityMs), renews);
    this.renewer.add(hold);
    return hold;
  }

  /** End the lease with {@link start} or {@link releasePrefetched}. */
  holdPrefetched(queue: string, received: TimedDelivery, visibilityMs: number): MessageLease {
    const hold = this.leaseOn(grantOf(queue, received, visibilityMs), true);
    this.prefetched.add(hold);
    return hold;
  }

  /**
   * Replaces the lease of a prefetched message with one for its handler, which no renewal in flight holds up.
   *
   * @returns undefined if the message is lost, or too little time is left to renew it
   */
  start(prefetched: MessageLease): MessageLease | undefined {
    const { grant, deadlineMs, remainingMs, renewal, stragglerTtlMs } = prefetched;
    const { ttlMs } = grant.claim;
    this.releasePrefetched(prefetched);
    if (remainingMs < MIN_REMAINING_SHARE * ttlMs) return undefined;
    const hold = this.leaseOn({ ...grant, sentAtMs: deadlineMs - deadlineOf(0, ttlMs) }, true);
    if (renewal) hold.expectStraggler(ttlMs);
    else if (stragglerTtlMs !== undefined) hold.expectStraggler(stragglerTtlMs);
    this.renewer.add(hold);
    return hold;
  }

  releasePrefetched(hold: MessageLease): void {
    this.prefetched.remove(hold);
    hold.markReleased();
  }

  extend(hold: MessageLease, visibilityMs: number): Promise<boolean> {
    return this.renewer.extend(hold, visibilityMs);
  }

  /** Detects an expiry before the renewal timer does. */
  checkExpiry(hold: MessageLease): void {
    if (hold.state === 'held' && hold.expired) this.renewer.lose(hold, 'silent');
  }

  /** Stops renewing a message that is being settled. */
  release(hold: MessageLease): void {
    this.renewer.remove(hold);
    hold.markReleased();
  }

  /** Reports a loss that a settlement has revealed, unless an earlier attempt may itself have ended the delivery. */
  onSettlementRefused(hold: MessageLease): void {
    if (hold.mayBeSettled || !hold.loseAtRelease('gone')) return;
    this.context.root.run(() => this.reportLoss(hold, 'gone'));
  }

  /**
   * Notes the deliveries of a message that this process holds now.
   *
   * @returns a function that ends them as lost, without waiting for their next renewal
   */
  prepareLoss(queue: string, id: string): () => void {
    const holdsOf = (renewer: LeaseRenewer): readonly HeldLock[] =>
      renewer.all.filter(({ name, grant }) => name === queue && grant.claim.owner === id);
    const renewers = [this.renewer, this.prefetched];
    // by token, because a prefetched message gets another lease when its handler starts
    const fences = new Set(renewers.flatMap(holdsOf).map(({ grant }) => grant.fence));
    return () => {
      for (const renewer of renewers)
        for (const hold of holdsOf(renewer)) if (fences.has(hold.grant.fence)) renewer.lose(hold, 'gone');
    };
  }

  /** Asks the server which messages are still held, after a reconnection. */
  revalidate(): void {
    for (const renewer of [this.renewer, this.prefetched]) renewer.revalidate((hold) => hold.renews);
  }

  /** Aborts the signals of all unsettled messages, and passes each to `requeue` first. */
  close(requeue: (queue: string, id: string, fence: string) => void): void {
    for (const renewer of [this.renewer, this.prefetched]) {
      for (const hold of renewer.all) {
        requeue(hold.name, hold.grant.claim.owner, String(hold.grant.fence));
        renewer.lose(hold, 'shutdown');
      }
      renewer.stop();
    }
  }

  private leaseOn(grant: Grant, renews: boolean): MessageLease {
    return new MessageLease(grant.claim.key, grant, renews, 0, this.context.clock, undefined);
  }

  private reportLoss({ name, grant, site, loss, lateLoss }: MessageLease, reason: LossReason): void {
    const error = loss ?? lateLoss;
    if (!error) return;
    this.events.alert({ type: 'message-lost', queue: name, id: grant.claim.owner, site, reason, error });
  }

  private reportLongHold(event: LockEvent): void {
    if (event.type !== 'held-long') return;
    const { key: queue, fence, heldMs } = event;
    const holds = this.renewer.all as readonly MessageLease[];
    const hold = holds.find(({ name, grant }) => name === queue && grant.fence === fence);
    if (!hold) return;
    this.events.alert({
      type: 'message-held-long',
      queue,
      id: hold.grant.claim.owner,
      site: hold.site,
      heldMs,
    });
  }
}

function grantOf(key: string, { delivery, sentAtMs }: TimedDelivery, ttlMs: number): Grant {
  const claim = { key, owner: delivery.id, mode: 'exclusive', take: 1, of: 1, queue: false, ttlMs } as const;
  return { claim, fence: BigInt(delivery.fence), sentAtMs };
}
