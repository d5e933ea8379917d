/** Store access, retries and shutdown for the latch, barrier and counter services. */
import { Lazy } from '../common/async/lazy.js';
import { retry } from '../common/time/retry.js';
import { checkSignal } from '../common/input/option-checks.js';
import { OwnerIds } from '../core/lease/owner.js';
import type { LaneRoute } from '../core/backend-calls/request-lane.js';
import type { AskInTime } from '../core/server/request-deadlines.js';
import type { ServerAccess } from '../core/server/server-access.js';
import type { LockService } from '../locks/lock.service.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import { runtimeOf } from '../locks/runtime-of.js';
import type { Clock } from '../common/time/clock.js';
import { durationMs } from '../common/input/duration.js';
import { errorMessage, LockKeyError, LockUnavailableError, show, quote } from '../common/errors/errors.js';
import { canonicalKey } from '../common/input/key.js';
import { TopicEmitter } from './topic-emitter.js';
import type { LatchStore } from './latch-store.js';
import type { WaitOptions } from './options.js';
import { sharedPollTimer, type PollTimer } from './poll-timer.js';
import type { WaitLimits } from './state-poller.js';
import { CollectionDocumentStore } from './stores/collection/collection-document-store.js';
import { CompactLatchStore } from './stores/collection/compact-latch-store.js';
import { DocumentLatchStore } from './stores/documents/document-latch-store.js';
import { MemoryDocumentStore } from './stores/memory/memory-document-store.js';
import { RedisLatchStore } from './stores/redis/redis-latch-store.js';
import { SqlDocumentStore } from './stores/sql/sql-document-store.js';
import { outlastingDeadlineMs } from '../spi/failover.js';
import { openFeature } from '../runtime/open-feature.js';
import { inputWarningsOf, type InputWarnings } from '../core/input/input-warnings.js';
import { watchedAtStartup } from '../runtime/startup-waits.js';

export const KINDS = ['memory', 'redis', 'postgres', 'mysql', 'documents'] as const;

/** An idempotent request is retried for this many `callTimeout`s, and longer if a failover takes longer. */
const RETRY_TIMEOUTS = 10;
const MAX_BASE_RETRY_MS = 30_000;
/** Stays within the minute for which the server recognizes a request id. */
const MAX_RETRY_MS = 40_000;
const BACKOFF = { initialMs: 50, maxMs: 500 };
const TIMEOUT = { minMs: 0, maxMs: 30 * 86_400_000, endless: true };
const DEFAULT_ROUTE: LaneRoute = { lane: 'latches' };

type StoreOperation<T> = (store: LatchStore, notAfterMs?: number) => Promise<T>;

/** By context, because each token of an instrumented lock service has its own proxy. */
const runtimes = new WeakMap<object, LatchRuntime>();

/** Returns the runtime shared by the latch, barrier and counter services of one lock service. */
export function latchRuntimeOf(locks: LockService): LatchRuntime {
  const { context } = runtimeOf(locks);
  return runtimes.getOrInsertComputed(context, () => new LatchRuntime(context));
}

export class LatchRuntime {
  readonly topics = new TopicEmitter((topic, onChange) => this.opened?.watch?.(topic, onChange));
  readonly input: InputWarnings;
  private readonly server: ServerAccess;
  private readonly ids: OwnerIds;
  private readonly sharedTimer: PollTimer;
  private end = new AbortController();
  private maxWaitMs = Infinity;
  private preparing: Promise<void> | undefined;
  private opened: LatchStore | undefined;
  private readonly store: Lazy<LatchStore> = new Lazy(
    async () => (this.opened = await openStore(this.context, this.topics)),
  );

  constructor(private readonly context: RuntimeContext) {
    this.server = context.server;
    this.input = inputWarningsOf(context);
    this.ids = new OwnerIds(this.server.settings.identity);
    this.sharedTimer = sharedPollTimer(this.clock);
  }

  get clock(): Clock {
    return this.server.settings.clock;
  }

  get ttlMs(): number {
    return this.server.settings.ttlMs;
  }

  /** Undefined if polls are separate requests, which are better spread over time. */
  get pollTimer(): PollTimer | undefined {
    return this.opened?.batchesPolls ? this.sharedTimer : undefined;
  }

  /** Aborts when the application closes. */
  get closing(): AbortSignal {
    return this.end.signal;
  }

  /** Opens the store at startup, once for all three services. */
  prepare(): Promise<void> {
    return (this.preparing ??= openFeature(this.context, 'Latches, barriers and counters', () =>
      this.start(),
    ));
  }

  /** @throws LockConfigurationError if the backend does not support latches */
  start(): Promise<LatchStore> {
    return this.store.get();
  }

  /**
   * Cancels current waits, which would keep the HTTP server from closing. Later shutdown hooks may still wait, for at
   * most `shutdownTimeout`.
   */
  cancelWaits(): void {
    const { end } = this;
    if (end.signal.aborted || this.maxWaitMs < Infinity) return;
    this.maxWaitMs = this.server.settings.shutdownTimeoutMs;
    this.end = new AbortController();
    end.abort(shutdownError());
  }

  close(): void {
    if (this.end.signal.aborted) return;
    this.end.abort(shutdownError());
    this.store.current?.then(
      (store) => store.close(),
      () => undefined,
    );
  }

  /** Returns a unique id for a request or a barrier party. */
  nextId(): string {
    return this.ids.next();
  }

  /** @param kind as in 'latch' */
  keyOf(kind: string, name: unknown): string {
    this.input.checkName(`name of the ${kind}`, name);
    if (typeof name === 'string' && name !== '') return canonicalKey(this.server.settings.prefix, name);
    throw new LockKeyError(
      `The name of a ${kind} is ${show(name)}; expected a non-empty string such as 'import-12'.`,
    );
  }

  /** Returns the wait, and logs it if it delays the startup. */
  watched<T>(kind: string, name: string, wait: Promise<T>): Promise<T> {
    return watchedAtStartup(this.context, wait, () => `the ${kind} ${quote(name)}`);
  }

  /** Resolves the options of a wait. Shutdown cancels every wait. */
  waitLimits({ timeout, signal }: WaitOptions): WaitLimits {
    const given = checkSignal(signal);
    const timeoutMs =
      timeout === undefined ? this.server.settings.waitMs : durationMs('timeout', timeout, TIMEOUT);
    return {
      timeoutMs: Math.min(timeoutMs, this.maxWaitMs),
      signals: given ? [given, this.closing] : [this.closing],
    };
  }

  /**
   * @param what as in "count down the latch"
   * @param ask that of {@link withDeadlines}, if the request needs a deadline
   * @throws LockUnavailableError whose cause states whether the outcome is unknown
   */
  async request<T>(
    what: string,
    operation: StoreOperation<T>,
    route = DEFAULT_ROUTE,
    ask?: AskInTime,
  ): Promise<T> {
    const store = await this.start();
    const { group = store.batchesPerKey ? route.key : undefined } = route;
    if (ask) return ask(what, (notAfterMs) => operation(store, notAfterMs), { ...route, group });
    return this.server.ask(what, () => operation(store), { ...route, group });
  }

  /** See {@link ServerAccess.withDeadlines}. */
  withDeadlines<T>(call: (ask: AskInTime) => Promise<T>): Promise<T> {
    return this.server.withDeadlines(call);
  }

  /** Retries an idempotent operation, so that the caller does not notice a short outage. */
  requestWithRetry<T>(
    what: string,
    operation: StoreOperation<T>,
    route = DEFAULT_ROUTE,
    ask?: AskInTime,
  ): Promise<T> {
    const { settings } = this.server;
    const baseMs = Math.min(RETRY_TIMEOUTS * settings.callTimeoutMs, MAX_BASE_RETRY_MS);
    const budgetMs = Math.min(outlastingDeadlineMs(baseMs, settings), MAX_RETRY_MS);
    let isResend = false;
    const send: StoreOperation<T> = (store, notAfterMs) => {
      isResend = true;
      return operation(store, notAfterMs);
    };
    return retry({ clock: this.clock, backoff: BACKOFF, budgetMs }, () =>
      this.request(what, send, { ...route, isResend }, ask),
    );
  }
}

function shutdownError(): LockUnavailableError {
  return new LockUnavailableError('The wait was cancelled because the application is shutting down.');
}

/** @throws LockConfigurationError if the backend does not support latches */
async function openStore(context: RuntimeContext, topics: TopicEmitter): Promise<LatchStore> {
  const { server } = context;
  const link = await server.link('Latches, barriers and counters', KINDS);
  switch (link.kind) {
    case 'memory': {
      const documents = new MemoryDocumentStore(link, topics);
      return new DocumentLatchStore(link.intercept?.(documents) ?? documents);
    }
    case 'redis':
      return new RedisLatchStore(link, topics);
    case 'postgres':
    case 'mysql':
      return new DocumentLatchStore(await SqlDocumentStore.open(link, server.settings, topics));
    case 'documents': {
      const documents = new CollectionDocumentStore(link, server.settings, topics, (error) =>
        context.log.warn(
          `Could not delete expired latches and barriers, so a later sweep will: ${errorMessage(error)}`,
        ),
      );
      context.shutdown.closers.add(() => documents.drain());
      return new CompactLatchStore(documents);
    }
  }
}
