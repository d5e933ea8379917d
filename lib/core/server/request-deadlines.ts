/** Keeps a delayed request from taking effect after its call has settled. */
import { sleep } from '../../common/time/timeouts.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { isRequestExpired, readServerTimeMs } from '../../storage/deadlines/deadline.js';
import { failureOf, outcomeOf, type Outcome } from '../backend-calls/outcome.js';
import type { Route } from '../backend-calls/request-lane.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { BackendLifecycle } from './backend-lifecycle.js';

/** An older reading of the server's time is repeated, because that clock may have been set back. */
const MAX_READING_AGE_MS = 10_000;
const MAX_ATTEMPTS = 3;

/**
 * Passes its deadline to a store, which rejects with `requestExpired()` if the server's clock is past it. There is none
 * on a memory server, which executes each request at once.
 */
type ExpiringOperation<T> = (notAfterMs: number | undefined) => Promise<T>;

/** Like `ServerAccess.ask`, with a deadline. */
export type AskInTime = <T>(what: string, operation: ExpiringOperation<T>, route: Route) => Promise<T>;

/** The server's clock had reached `serverMs` when the local one showed `atMs`. */
interface Reading {
  readonly serverMs: number;
  readonly atMs: number;
  /** How long the reading took, and so by how much it may be behind. */
  readonly tripMs: number;
}

/**
 * A request expires one `callTimeout` after it was sent, by the server's clock. That time is the latest reading plus the
 * local time since its response, so it errs on the early side, and a request that has timed out has also expired. One
 * that the server refuses while its caller still waits, as after a blocked event loop or a step of the server's clock,
 * is sent again with a new reading.
 */
export class RequestDeadlines {
  /** By lane and server, as are the readings in flight. */
  private readonly readings = new Map<string, Reading>();
  private readonly pending = new Map<string, Promise<Outcome<Reading>>>();

  constructor(
    private readonly backend: Pick<LockBackend, 'link' | 'serverOf'>,
    private readonly lifecycle: Pick<BackendLifecycle, 'submit'>,
    private readonly settings: ResolvedSettings,
  ) {}

  /** See `ServerAccess.withDeadlines`. */
  async run<T>(call: (ask: AskInTime) => Promise<T>): Promise<T> {
    const { clock } = this.settings;
    let expiredAtMs = -Infinity;
    const onUnknown = (atMs: number): void => void (expiredAtMs = Math.max(expiredAtMs, atMs));
    try {
      return await call((what, operation, route) =>
        this.lifecycle.submit(what, route, () => this.send(operation, route, onUnknown).catch(failureOf)),
      );
    } finally {
      // A broken connection fails a request before its timeout, and a proxy may still deliver it.
      if (expiredAtMs > clock.now()) await sleep(clock, expiredAtMs - clock.now());
    }
  }

  /** Sends a request without a deadline, which must not overtake one of its lane that waits for the server's time. */
  inOrder<T>(route: Route, operation: () => Promise<T>): Promise<Outcome<T>> {
    const { clock, callTimeoutMs } = this.settings;
    const send = (): Promise<Outcome<T>> => outcomeOf(clock, callTimeoutMs, operation);
    const ahead = this.pending.size > 0 && this.pending.get(this.idOf(route));
    return ahead ? ahead.then((read) => (read.ok ? send() : read)) : send();
  }

  /** @param onUnknown receives the local time at which a request with an unknown outcome has expired */
  private async send<T>(
    operation: ExpiringOperation<T>,
    route: Route,
    onUnknown: (expiredAtMs: number) => void,
  ): Promise<Outcome<T>> {
    const { clock, callTimeoutMs } = this.settings;
    const link = this.backend.link?.();
    if (!link || link.kind === 'memory') return this.inOrder(route, () => operation(undefined));
    const id = this.idOf(route);
    for (let attempt = 1; ; attempt++) {
      let reading = this.readings.get(id);
      if (!reading || this.pending.has(id) || clock.now() - reading.atMs > MAX_READING_AGE_MS) {
        const read = await this.read(id, () => readServerTimeMs(link, this.keyOf(route)));
        if (!read.ok) return read;
        reading = read.value;
      }
      // An event loop that is blocked again and again would make every reading too old.
      const expiredAtMs = clock.now() + callTimeoutMs + (attempt > 1 ? reading.tripMs : 0);
      const notAfterMs = Math.floor(reading.serverMs + expiredAtMs - reading.atMs) - 1;
      const outcome = await outcomeOf(clock, callTimeoutMs, () => operation(notAfterMs));
      if (outcome.ok) return outcome;
      // Any failure may be a failover to a server with another clock.
      if (this.readings.get(id) === reading) this.readings.delete(id);
      if (outcome.certainty === 'unknown') onUnknown(expiredAtMs);
      if (attempt === MAX_ATTEMPTS || !isRequestExpired(outcome.error)) return outcome;
    }
  }

  private read(id: string, readTimeMs: () => Promise<number>): Promise<Outcome<Reading>> {
    const { clock, callTimeoutMs } = this.settings;
    return this.pending.getOrInsertComputed(id, async () => {
      const sentAtMs = clock.now();
      const read = await outcomeOf(clock, callTimeoutMs, readTimeMs);
      this.pending.delete(id);
      if (!read.ok) return read;
      const reading = { serverMs: read.value, atMs: clock.now(), tripMs: clock.now() - sentAtMs };
      this.readings.set(id, reading);
      return { ok: true, value: reading };
    });
  }

  private idOf(route: Route): string {
    const lane = route === 'unqueued' ? route : route.lane;
    return `${lane} ${String(this.backend.serverOf?.(this.keyOf(route)))}`;
  }

  private keyOf(route: Route): string {
    return (route === 'unqueued' ? undefined : route.key) ?? this.settings.prefix;
  }
}
