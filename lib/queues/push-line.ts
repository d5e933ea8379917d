import { nextTick } from '../backends/turns.js';
import type { Outcome } from '../core/outcome.js';
import { LockUnavailableError } from '../seam/errors.js';
import type { ResolvedQueue } from './queue-settings.js';
import type { Arrival, Arrived, QueueStore } from './queue-store.js';
import { Sender, type Office } from './sender.js';

/** So much goes with one step, unless one push alone is more: a script holds up everybody on the server. */
const MOST_MESSAGES = 50;
const MOST_CHARACTERS = 200_000;

type Answer = readonly Arrived[] | 'full';

interface Parcel {
  readonly batch: readonly Arrival[];
  resolve(answer: Answer): void;
  reject(error: Error): void;
}

/** What a process pushes to one queue: while a step is under way, all further pushes gather for the next one. */
export class PushLine {
  private readonly sender: Sender;
  private parcels: Parcel[] = [];
  private isBusy = false;

  constructor(
    private readonly store: QueueStore,
    private readonly queue: ResolvedQueue,
    private readonly office: Office,
    name: string,
  ) {
    this.sender = new Sender(office, name);
  }

  /** @throws LockUnavailableError when it is not known to have been added */
  push(batch: readonly Arrival[]): Promise<Answer> {
    return new Promise((resolve, reject) => {
      this.parcels.push({ batch, resolve, reject });
      if (this.isBusy) return;
      // at once: what else comes in this turn gathers for the next step
      this.work();
    });
  }

  get isIdle(): boolean {
    return !this.isBusy;
  }

  private readonly work = (): void => {
    const parcels = this.next();
    this.isBusy = parcels.length > 0;
    if (this.isBusy) void this.office.root.runInAsyncScope(this.send, this, parcels);
  };

  private async send(parcels: readonly Parcel[]): Promise<void> {
    const batches = parcels.map(({ batch }) => batch);
    const outcome = await this.sender.send((mark) => this.store.push(mark, this.queue, batches));
    parcels.forEach((parcel, nth) => this.settle(parcel, outcome, nth));
    // behind all that this sets off, which may push more
    nextTick(this.work);
  }

  private settle({ resolve, reject }: Parcel, outcome: Outcome<readonly Answer[]>, nth: number): void {
    const answer = outcome.ok ? outcome.value[nth] : undefined;
    if (answer) return resolve(answer);
    reject(unavailable(`push to the queue ${this.queue.name}`, outcome));
  }

  private next(): readonly Parcel[] {
    let [messages, characters, count] = [0, 0, 0];
    for (const { batch } of this.parcels) {
      messages += batch.length;
      for (const { data } of batch) characters += data.length;
      if (count > 0 && (messages > MOST_MESSAGES || characters > MOST_CHARACTERS)) break;
      count++;
    }
    const parcels = this.parcels.slice(0, count);
    this.parcels = this.parcels.slice(count);
    return parcels;
  }
}

/** @param what as in "push to the queue mail" */
export function unavailable(what: string, outcome: Outcome<unknown>): LockUnavailableError {
  if (outcome.ok)
    return new LockUnavailableError(`Could not ${what}: the server's response contained no result for it.`);
  const { certainty, error } = outcome;
  const rest = certainty === 'unknown' ? ' The outcome is unknown.' : '';
  return new LockUnavailableError(`Could not ${what}: ${error.message.replace(/\.?$/, '.')}${rest}`, {
    cause: error,
  });
}
