import type { LockBackend, ServerDescription } from '../../spi/lock-backend.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { ServerLink } from '../../spi/server-link.js';
import type { BackendLifecycle } from './backend-lifecycle.js';
import type { HealthProblems } from '../health/health-problems.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Outcome } from '../backend-calls/outcome.js';
import type { Route, Send } from '../backend-calls/request-lane.js';
import { RequestDeadlines, type AskInTime } from './request-deadlines.js';

type Kind = ServerLink['kind'];

/** Gives queues, signals and other features access to the server of a lock service. */
export class ServerAccess {
  private readonly deadlines: RequestDeadlines;

  /** @internal */
  constructor(
    private readonly backend: Pick<LockBackend, 'traits' | 'link' | 'serverOf' | 'describeServers'>,
    private readonly lifecycle: Pick<
      BackendLifecycle,
      'start' | 'boot' | 'isAbsent' | 'isStopping' | 'submit' | 'limit' | 'problems'
    >,
    readonly settings: ResolvedSettings,
  ) {
    this.deadlines = new RequestDeadlines(backend, lifecycle, settings);
  }

  /** Problems reported here make the service's health `degraded` until they are cleared. */
  get problems(): HealthProblems {
    return this.lifecycle.problems;
  }

  /** The kind of server, once the service has started; undefined if it supports only locks or is still absent. */
  get kind(): Kind | undefined {
    return this.lifecycle.isAbsent ? undefined : this.backend.link?.().kind;
  }

  /** Whether the application has started without its server, which has not arrived yet. */
  get isAbsent(): boolean {
    return this.lifecycle.isAbsent;
  }

  /** @internal Whether the lock service has begun to stop. */
  get isStopping(): boolean {
    return this.lifecycle.isStopping;
  }

  /** Undefined unless the backend runs and describes itself. */
  get description(): ServerDescription | undefined {
    return this.isAbsent ? undefined : this.backend.describeServers?.();
  }

  /** Whether the application has started without a server that will support more than locks. */
  get isLinkPending(): boolean {
    return this.lifecycle.isAbsent && this.backend.link !== undefined;
  }

  /** Resolves when the application may start: once connected or, with `startWithoutServer`, after the first attempt. */
  boot(): Promise<void> {
    return this.lifecycle.boot();
  }

  /** Like {@link boot}, for callers that leave the report of a failure to the lock service. */
  hasBooted(): Promise<boolean> {
    return this.boot().then(
      () => true,
      () => false,
    );
  }

  /**
   * Waits for a server that was absent at startup, however long that takes.
   *
   * @throws LockUnavailableError at shutdown
   */
  connected(): Promise<void> {
    return this.lifecycle.start(Infinity);
  }

  /**
   * Returns the server link, starting the service if necessary.
   *
   * @param feature in the plural, as in "Queues"
   * @param kinds the servers that the feature supports
   * @throws LockConfigurationError if the backend is not one of them
   * @throws LockUnavailableError if the server is unavailable
   */
  async link<K extends Kind>(
    feature: string,
    kinds: readonly K[],
  ): Promise<Extract<ServerLink, { kind: K }>> {
    await this.lifecycle.start();
    const link = this.backend.link?.();
    if (link && isOneOf(link, kinds)) return link;
    throw new LockConfigurationError(
      `${feature} are not supported by the backend "${this.backend.traits.name}": they need ${listed(kinds)}. Set the locks option to the name of a lock service on such a backend.`,
    );
  }

  /**
   * Runs one server operation within `callTimeout`, once the request limiter has a slot for it. The operation must not
   * call this method itself, because it may hold the only slot.
   *
   * @param what as in "take from the queue mails"
   * @throws LockUnavailableError naming the operation; its cause tells whether the outcome is unknown
   */
  ask<T>(what: string, operation: () => Promise<T>, route: Route): Promise<T> {
    return this.lifecycle.submit(what, route, () => this.deadlines.inOrder(route, operation));
  }

  /**
   * Runs a call whose requests could undo later calls if they were delayed. The server refuses each of them after its
   * deadline, and the call settles only when none can take effect any more. That costs a reading of the server's time
   * every ten seconds of use, and a call whose connection breaks waits out its `callTimeout`.
   *
   * @param call makes the requests, and any retries, with the given `ask`
   */
  withDeadlines<T>(call: (ask: AskInTime) => Promise<T>): Promise<T> {
    return this.deadlines.run(call);
  }

  /** Like {@link ask}, for a started feature that applies the timeout itself. Never rejects. */
  limit<T>(route: Route, send: Send<T>): Promise<Outcome<T>> {
    return this.lifecycle.limit(route, send);
  }
}

function isOneOf<K extends Kind>(
  link: ServerLink,
  kinds: readonly K[],
): link is Extract<ServerLink, { kind: K }> {
  return kinds.some((kind) => kind === link.kind);
}

function listed(kinds: readonly Kind[]): string {
  const names = kinds.flatMap((kind) => (kind === 'documents' ? ['mongodb', 'zookeeper', 'etcd'] : [kind]));
  const last = names.at(-1) ?? '';
  return names.length < 2 ? last : `${names.slice(0, -1).join(', ')} or ${last}`;
}
