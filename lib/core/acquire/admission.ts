import type { LockBackend } from '../../spi/lock-backend.js';
import { LockConfigurationError, LockError } from '../../common/errors.js';
import { KeyNames, type Keys, type NamedKey } from '../../common/key.js';
import { EitherSignal, unlessAborted } from '../../common/abort.js';
import { currentScope, limitedLeases } from '../context.js';
import { HeldLease } from '../lease/lease.js';
import type { Terms } from '../options.js';
import { outcomeOf } from '../outcome.js';
import { replyOf, type Refusal, type Reply } from './refusal.js';
import type { ResolvedSettings } from '../settings.js';
import type { LockTracer } from '../tracer.js';
import type { Acquirer } from './acquirer.js';
import { findRequestScope } from '../request-scope.js';
import type { NestedEntries } from './nested-entries.js';

type Wanted = readonly [NamedKey, ...NamedKey[]];

/** What each request goes through before anything is asked for: its keys, its mode, the work around it, and the start. */
export class Admission {
  tracer: LockTracer | undefined;
  private readonly keyNames: KeyNames;

  /** @param start resolves when the backend serves */
  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly acquirer: Acquirer,
    private readonly start: () => Promise<void>,
    private readonly nested: NestedEntries,
  ) {
    this.keyNames = new KeyNames(settings.prefix);
  }

  /** Acquires all keys in their global order, or none. Throws for invalid arguments, never for a busy key. */
  obtain(keys: Keys, terms: Terms): Promise<Reply> {
    const wanted = this.keyNames.of(keys);
    refuseMode(this.backend, terms);
    refuseTurns(this.backend, terms.turnsMs);
    const around = limitedLeases();
    if (around.length === 0) return this.obtainTraced(wanted, terms);
    return this.obtainWithin(around, wanted, terms);
  }

  /** As a part of work that has to end when a leadership or an `atMost` is over: so has the wait, and what follows it. */
  private async obtainWithin(around: readonly HeldLease[], wanted: Wanted, terms: Terms): Promise<Reply> {
    const signals = around.map(({ signal }) => signal);
    // whoever locks though it is over knows that, and may have something to clean up
    const ends = signals.filter(({ aborted }) => !aborted);
    const either = new EitherSignal(terms.signal ? [terms.signal, ...ends] : ends);
    try {
      const answer = await this.obtainTraced(wanted, { ...terms, signal: either.signal });
      const result = answer.take();
      if (result instanceof HeldLease) result.endWith(around);
      return replyOf(result);
    } finally {
      either.end();
    }
  }

  private obtainTraced(wanted: Wanted, terms: Terms): Promise<Reply> {
    const { tracer, backend } = this;
    if (!tracer) return this.obtainUntraced(wanted, terms);
    const [server, ...others] = new Set(wanted.map(({ key }) => backend.serverOf?.(key)));
    const acquire = (): Promise<HeldLease | Refusal> =>
      this.obtainUntraced(wanted, terms).then((answer) => answer.take());
    return tracer.acquiring(wanted, terms, acquire, others.length === 0 ? server : undefined).then(replyOf);
  }

  private obtainUntraced(wanted: Wanted, terms: Terms): Promise<Reply> {
    if (this.acquirer.isOpen && !terms.signal?.aborted) return this.dispatch(wanted, terms);
    return this.obtainWhenStarted(wanted, terms);
  }

  private dispatch(wanted: Wanted, terms: Terms): Promise<Reply> {
    const isNested = terms.holdUntil === 'request' || (currentScope() ?? findRequestScope()) !== undefined;
    return (isNested ? this.nested : this.acquirer).obtain(wanted, terms);
  }

  /** What the start takes is part of the wait. */
  private async obtainWhenStarted(wanted: Wanted, terms: Terms): Promise<Reply> {
    const { clock, callTimeoutMs } = this.settings;
    const { signal, waitMs } = terms;
    const [{ name }] = wanted;
    // nobody waits at all
    if (signal?.aborted)
      return replyOf({
        name,
        waitedMs: 0,
        verdict: { kind: 'aborted', reason: signal.reason as unknown },
      });
    const startMs = clock.now();
    const limitMs = waitMs === 0 ? callTimeoutMs : waitMs;
    const refuse = (verdict: Refusal['verdict']): Promise<Reply> =>
      this.acquirer.refuse([], { name, waitedMs: clock.now() - startMs, verdict }, terms).then(replyOf);
    const outcome = await unlessAborted(signal, outcomeOf(clock, limitMs, this.start));
    if (outcome === undefined) return refuse({ kind: 'aborted', reason: signal?.reason as unknown });
    if (outcome.ok) {
      const leftMs = waitMs === 0 ? 0 : Math.max(1, startMs + waitMs - clock.now());
      return this.dispatch(wanted, { ...terms, waitMs: leftMs });
    }
    const isExplained = outcome.error instanceof LockError;
    const error = isExplained
      ? outcome.error
      : new Error(`the lock service has not started within ${limitMs} ms`);
    const refusal = await refuse({ kind: 'unavailable', certainty: 'denied', error });
    if (isExplained) throw error;
    return refusal;
  }
}

/** @throws LockConfigurationError when the backend keeps no fences for them */
export function refuseTurns({ reserve, traits: { name } }: LockBackend, turnsMs: number): void {
  if (turnsMs === 0 || reserve) return;
  throw new LockConfigurationError(
    `The backend "${name}" cannot reserve fencing tokens, so it does not support turns (${turnsMs} ms); remove the option.`,
  );
}

function refuseMode(backend: LockBackend, { mode }: Terms): void {
  const { modes, name, whyNoOthers = '' } = backend.traits;
  if (modes.includes(mode)) return;
  throw new LockConfigurationError(
    `The backend "${name}" has no ${mode} locks, only ${modes.join(', ')}; use one of these, or another backend. ${whyNoOthers}`.trimEnd(),
  );
}
