import type { LockEvent } from '../core/events.js';
import { HeldLock } from '../core/lease/held-lock.js';
import { LeaseRenewer } from '../core/lease/lease-renewer.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import { BackendError } from '../spi/backend-error.js';
import { LockLostError, type LossReason } from '../common/errors.js';
import type { Grant, RenewOutcome } from '../spi/lock-backend.js';
import type { Handed } from './desk.js';
import type { QueueStore } from './queue-store.js';
import type { Office } from './sender.js';

const LOST: Readonly<Record<LossReason, string>> = {
  gone: 'it was redelivered or removed',
  silent: 'no renewal was confirmed within its visibility timeout, so it may have been redelivered',
  shutdown: 'the application was shut down',
};

/** A message in the hands of this process: a lease, as that of a lock. */
export class MessageHold extends HeldLock {
  /** The `@Consumes` method that handles it. */
  site: string | undefined;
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
    return new LockLostError(
      `This consumer no longer holds the message ${grant.claim.owner} of the queue ${key}: ${LOST[reason]}. Stop processing it.`,
      { key, reason, fence: grant.fence },
    );
  }
}

/** Keeps the messages that this process works on from others, by the keeper of leases: one call for all of them at a time. */
export class MessageKeeper {
  private readonly keeper: LeaseRenewer;

  constructor(
    private readonly office: Office,
    store: QueueStore,
    private readonly runner: Pick<GuardRunner, 'announce'>,
  ) {
    const { clock, calls } = office;
    const backend = {
      renew: (grants: readonly Grant[]): Promise<readonly RenewOutcome[]> =>
        store.keep(
          grants.map(({ claim, fence }) => {
            return { queue: claim.key, id: claim.owner, fence: String(fence), visibilityMs: claim.ttlMs };
          }),
        ),
      serverOf: (queue: string): unknown => store.serverOf(queue),
      inspect: (): Promise<never> =>
        Promise.reject(new BackendError('Messages cannot be inspected.', 'denied')),
    };
    this.keeper = new LeaseRenewer(
      clock,
      backend,
      calls,
      calls.limitMs,
      (hold, reason) => this.reportLoss(hold as MessageHold, reason),
      (event) => this.reportLongHold(event),
    );
  }

  get size(): number {
    return this.keeper.size;
  }

  hold(queue: string, { delivery, sentAtMs }: Handed, visibilityMs: number, renews: boolean): MessageHold {
    const { id, fence } = delivery;
    const ttlMs = visibilityMs;
    const claim = { key: queue, owner: id, mode: 'exclusive', take: 1, of: 1, queue: false, ttlMs } as const;
    const grant = { claim, fence: BigInt(fence), sentAtMs };
    const hold = new MessageHold(queue, grant, renews, 0, this.office.clock, undefined);
    this.keeper.add(hold);
    return hold;
  }

  extend(hold: MessageHold, visibilityMs: number): Promise<boolean> {
    return this.keeper.extend(hold, visibilityMs);
  }

  /** Whoever reads the clock may see sooner than the keeper that its time is over. */
  notice(hold: MessageHold): void {
    if (hold.state === 'held' && hold.expired) this.keeper.lose(hold, 'silent');
  }

  /** It ends, by what its consumer says. */
  release(hold: MessageHold): void {
    this.keeper.remove(hold);
    if (hold.state === 'held') hold.state = 'released';
  }

  /** A connection was lost and found again: the server says which of them are still ours. */
  doubt(): void {
    this.keeper.revalidate((hold) => hold.renews);
  }

  /** Aborts the signals of all unsettled messages, and passes each to `handBack` first. */
  close(handBack: (queue: string, id: string, fence: string) => void): void {
    for (const hold of this.keeper.all) {
      handBack(hold.name, hold.grant.claim.owner, String(hold.grant.fence));
      this.keeper.lose(hold, 'shutdown');
    }
    this.keeper.stop();
  }

  private reportLoss({ name, grant, site, loss }: MessageHold, reason: LossReason): void {
    if (!loss) return;
    this.runner.announce({
      type: 'message-lost',
      queue: name,
      id: grant.claim.owner,
      site,
      reason,
      error: loss,
    });
  }

  private reportLongHold(event: LockEvent): void {
    if (event.type !== 'held-long') return;
    const { key: queue, fence, heldMs } = event;
    const holds = this.keeper.all as readonly MessageHold[];
    const hold = holds.find(({ name, grant }) => name === queue && grant.fence === fence);
    if (!hold) return;
    this.runner.announce({
      type: 'message-held-long',
      queue,
      id: hold.grant.claim.owner,
      site: hold.site,
      heldMs,
    });
  }
}
