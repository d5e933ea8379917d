import type { Clock } from '../../seam/clock.js';
import { LockConfigurationError, LockError, quote } from '../../seam/errors.js';
import type { NamedKey } from '../../seam/key.js';
import { callSite, type UsageWarnings } from '../usage-warnings.js';
import { keysHeldByCaller, scopesHolding } from '../context.js';
import { HeldLease } from '../holding/lease.js';
import type { Terms } from '../options.js';
import { replyOf, type Refusal, type Reply } from '../refusal.js';
import { findRequestScope, type RequestScope } from '../request-scope.js';
import type { Acquirer } from './acquirer.js';
import { EntryQueue } from './entry-queue.js';

type Wanted = readonly [NamedKey, ...NamedKey[]];

/**
 * Orders acquisitions made inside a lock or a request scope. Calls that share a lease are one owner to the server, so
 * only this process can keep them apart.
 */
export class NestedEntries {
  /** By nesting level (the enclosing lease or request scope), then by key. */
  private readonly queues = new WeakMap<object, Map<string, EntryQueue>>();

  constructor(
    private readonly service: object,
    private readonly clock: Clock,
    private readonly acquirer: Acquirer,
    private readonly warnings: UsageWarnings,
  ) {}

  async obtain(wanted: Wanted, terms: Terms): Promise<Reply> {
    const { clock } = this;
    const request = terms.holdUntil === 'request' ? requireRequestScope(wanted[0].name) : undefined;
    const entered: EntryQueue[] = [];
    const leave = (): void => entered.splice(0).forEach((queue) => queue.leave());
    const startMs = clock.now();
    let { waitMs } = terms;
    try {
      for (const { key, name } of wanted) {
        const level = this.levelOf(key, terms, request);
        if (!level) continue;
        const { queue, serial } = level;
        if (queue.isBusy && serial) {
          if (!(await queue.wait(clock, waitMs, terms.signal))) {
            leave();
            return replyOf(await this.refuse(name, clock.now() - startMs, terms));
          }
          waitMs = Math.max(1, startMs + terms.waitMs - clock.now());
        } else {
          if (queue.isBusy) this.warnOfOverlap(name, terms);
          queue.enter();
        }
        entered.push(queue);
      }
      const result = (await this.acquirer.obtain(wanted, { ...terms, waitMs })).take();
      if (!(result instanceof HeldLease)) {
        leave();
        return replyOf({ ...result, callerHolds: keysHeldByCaller(this.service) });
      }
      result.onEnd(leave);
      if (request) await this.retain(request, result);
      return replyOf(result);
    } catch (error) {
      leave();
      throw error;
    }
  }

  private levelOf(
    key: string,
    terms: Terms,
    request: RequestScope | undefined,
  ): { readonly queue: EntryQueue; readonly serial: boolean } | undefined {
    if (terms.lasting) return undefined;
    const [scope] = scopesHolding(this.service, key);
    if (scope) {
      const isExclusive = scope.holds?.get(key)?.mode === 'exclusive';
      const serial = terms.reentrant === 'serial';
      if (!terms.reentrant || !isExclusive || (!serial && terms.mode !== 'exclusive')) return undefined;
      return { queue: this.queueOf(scope.lease, key), serial: serial || scope.serial === true };
    }
    // Queue before the key is granted: a sibling that waited at the server would wait for the end of its own request.
    const owner = findRequestScope((candidate) => this.queues.get(candidate)?.has(key) === true) ?? request;
    return owner && { queue: this.queueOf(owner, key), serial: true };
  }

  private async retain(request: RequestScope, lease: HeldLease): Promise<void> {
    if (!request.isOpen) {
      await lease[Symbol.asyncDispose]();
      throw noRequestScope(lease.key);
    }
    if (request.hasUntrackedWork?.()) {
      await lease[Symbol.asyncDispose]();
      throw cancelledRequest(lease.key);
    }
    request.retain(this.service, lease);
    for (const key of lease.holdsByKey.keys()) {
      // The rest of the request can share the key from now on, but not while an enclosing call is still using it.
      const enclosing = scopesHolding(this.service, key).at(-1);
      if (!enclosing) continue;
      const queue = this.queueOf(request, key);
      queue.enter();
      enclosing.lease.onEnd(() => queue.leave());
    }
  }

  private queueOf(level: object, key: string): EntryQueue {
    const queues = this.queues.get(level) ?? new Map<string, EntryQueue>();
    const queue = queues.get(key) ?? new EntryQueue();
    this.queues.set(level, queues.set(key, queue));
    return queue;
  }

  private refuse(name: string, waitedMs: number, terms: Terms): Promise<Refusal> {
    const verdict: Refusal['verdict'] = terms.signal?.aborted
      ? { kind: 'aborted', reason: terms.signal.reason as unknown }
      : { kind: 'busy', busy: {} };
    return this.acquirer.refuse([], { name, waitedMs, verdict, heldLocally: true }, terms);
  }

  private warnOfOverlap(name: string, { site = callSite(this.service) }: Terms): void {
    this.warnings.once(
      `overlap ${site}`,
      `Two reentrant calls are inside the exclusive lock ${quote(name)} at the same time (${site}). Set reentrant: 'serial' on them or on LockModule to run them one at a time.`,
    );
  }
}

function requireRequestScope(name: string): RequestScope {
  const request = findRequestScope();
  if (request) return request;
  throw noRequestScope(name);
}

function noRequestScope(key: string): LockConfigurationError {
  return new LockConfigurationError(
    `Could not lock ${quote(key)} with holdUntil: 'request': no request or message handler is active, so the code was not run. Wrap the whole unit of work in locks.scope(async () => …).`,
    { key },
  );
}

function cancelledRequest(key: string): LockError {
  return new LockError(
    `Could not lock ${quote(key)} with holdUntil: 'request': the request timed out or was cancelled first, so the code was not run. Retry the request.`,
    { key },
  );
}
