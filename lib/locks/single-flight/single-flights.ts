/** Executes the calls of `LockService.singleFlight`. */
import { CombinedSignal, unlessAborted } from '../../common/async/abort.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { LockError, quote } from '../../common/errors/errors.js';
import { checkKey } from '../../common/input/key.js';
import { limitedLeases } from '../../core/context/context.js';
import { internalSignalOf } from '../../core/lease/lease.js';
import type { HolderMonitor } from '../../core/holders/holder-monitor.js';
import type { CallRecord } from '../../core/holders/call-record.js';
import { enclosingTimeLimit } from '../../core/holders/time-limit.js';
import { inputWarningsOf } from '../../core/input/input-warnings.js';
import { mayBeFlawed } from '../../core/input/key-flaws.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import { findRequestScope } from '../../core/boundaries/request-scope.js';
import { HangDetector, LONG_CALLBACK_MS } from '../../runtime/hang-detector.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { LockSteps } from '../lock-steps.js';
import { CacheReads, cacheTimeoutError, NO_RESPONSE, readWithin } from './cache-reads.js';
import { answerUnavailable, Flight, readLimitMs } from './flight.js';
import {
  flightLockOptions,
  LOAD_MS,
  type Load,
  type SingleFlightOptions,
  type OnFlightUnavailable,
} from './flight-options.js';

/** The flights of one lock service, at most one per key. */
export class SingleFlights {
  private readonly flights = new Map<string, Flight>();
  private readonly reads = new CacheReads();
  private readonly hangs: HangDetector;

  constructor(
    private readonly context: RuntimeContext,
    private readonly steps: LockSteps,
    private readonly monitor: Pick<HolderMonitor, 'onFlightTimeout'>,
  ) {
    this.hangs = new HangDetector(context, LONG_CALLBACK_MS);
  }

  async run(
    key: string,
    given: SingleFlightOptions<unknown>,
    load: Load<unknown>,
    record: CallRecord,
  ): Promise<unknown> {
    checkKey(key);
    const options = coerceOptions(given);
    const { context } = this;
    const { settings } = context.server;
    const lockOptions = this.steps.resolve(
      flightLockOptions(options, load, settings, context.traits.lockDelayMs),
    );
    const input = inputWarningsOf(context);
    input.checkDurations('singleFlight()', options);
    // a hit never reaches the check of the lock's key
    if (mayBeFlawed(key)) input.checkLockKeys(key, lockOptions.pattern, () => 'singleFlight()');
    const { cached } = options;
    lockOptions.signal?.throwIfAborted();
    const startMs = context.clock.now();
    // The default wait also covers the lease of a killed loader, for which a read never waits.
    const readMs = options.wait === undefined ? Math.max(LOAD_MS, settings.waitMs) : lockOptions.waitMs;
    const limitMs = readLimitMs(context, readMs, startMs);
    // The default wait ends a read that hangs, so a hit does not pay for watching it.
    const mayHang = (options.wait === undefined ? settings.waitMs : limitMs) > LONG_CALLBACK_MS;
    const read = this.read(key, cached, lockOptions.signal, limitMs);
    const hit = await (mayHang ? this.hangs.watch('cached of singleFlight', () => read) : read);
    const isCacheDown = hit === NO_RESPONSE;
    if (needsSubscriber(hit)) throw lazyReadError(key);
    if (hit !== undefined && hit !== null && !isCacheDown) return hit;
    record.source.timeLimit = enclosingTimeLimit(limitedLeases());
    const ends = new CombinedSignal([
      ...(lockOptions.signal ? [lockOptions.signal] : []),
      ...enclosingLimits(),
    ]);
    try {
      ends.signal.throwIfAborted();
      const onUnavailable = this.watched(options.onUnavailable ?? 'throw');
      if (isCacheDown && onUnavailable !== 'run')
        return await answerUnavailable(context, key, onUnavailable, cacheTimeoutError(key));
      return await this.flightOf(key).join({
        cached,
        load,
        onUnavailable,
        lockOptions,
        record,
        signal: ends.signal,
        isCacheDown,
        maxReadMs: limitMs,
        // The read has used up the wait of such a caller, which still needs time to share a load.
        sinceMs: isCacheDown ? context.clock.now() : startMs,
      });
    } finally {
      ends.end();
    }
  }

  private read(
    key: string,
    cached: () => unknown,
    signal: AbortSignal | undefined,
    limitMs: number,
  ): Promise<unknown> {
    return readWithin(
      this.context.clock,
      limitMs,
      unlessAborted(signal, this.reads.read(key, cached, signal)),
    );
  }

  private watched(fallback: OnFlightUnavailable): OnFlightUnavailable {
    if (typeof fallback !== 'function') return fallback;
    return (call) => this.hangs.watch('onUnavailable of singleFlight', () => fallback(call));
  }

  private flightOf(key: string): Flight {
    const { flights } = this;
    const flight: Flight =
      flights.get(key) ??
      new Flight(key, this.context, this.steps, this.monitor, () => {
        if (flights.get(key) === flight) flights.delete(key);
      });
    flights.set(key, flight);
    return flight;
  }
}

function lazyReadError(key: string): LockError {
  return new LockError(
    `cached of ${quote(key)} returned an Observable, which would always count as a hit; return lastValueFrom() of it.`,
    { key },
  );
}

/** The signals that also end a wait for a lock: those of `atMost`, a leadership term and an abandoned request. */
function enclosingLimits(): AbortSignal[] {
  const signals = [...limitedLeases().map(internalSignalOf), findRequestScope()?.signal];
  return signals.filter((signal): signal is AbortSignal => signal?.aborted === false);
}
