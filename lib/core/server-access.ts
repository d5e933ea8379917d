import type { LockBackend } from '../spi/lock-backend.js';
import { LockConfigurationError } from '../common/errors.js';
import type { ServerLink } from '../spi/server-link.js';
import type { BackendLife } from './backend-life.js';
import type { HealthProblems } from './health/health-problems.js';
import type { ResolvedSettings } from './settings.js';

type Kind = ServerLink['kind'];

/** The server that the locks of one service are on, for features that keep more there. */
export class ServerAccess {
  constructor(
    private readonly backend: Pick<LockBackend, 'traits' | 'link'>,
    private readonly life: Pick<BackendLife, 'start' | 'ask' | 'problems'>,
    readonly settings: ResolvedSettings,
  ) {}

  /** Problems reported here make the service's health `degraded` until they are cleared. */
  get problems(): HealthProblems {
    return this.life.problems;
  }

  /** The kind of that server, once the locks have started; undefined where nothing more can be kept. */
  get kind(): Kind | undefined {
    return this.backend.link?.().kind;
  }

  /**
   * Starts the locks, if need be.
   *
   * @param feature in the plural, as in "Queues"
   * @param kinds the servers that it knows
   * @throws LockConfigurationError when the locks are on another one
   * @throws LockUnavailableError when the server cannot be used
   */
  async link<K extends Kind>(
    feature: string,
    kinds: readonly K[],
  ): Promise<Extract<ServerLink, { kind: K }>> {
    await this.life.start();
    const link = this.backend.link?.();
    if (link && isOneOf(link, kinds)) return link;
    throw new LockConfigurationError(
      `${feature} are not supported by the backend "${this.backend.traits.name}": they need ${listed(kinds)}. Set the locks option to the name of a lock service on such a backend.`,
    );
  }

  /**
   * One step on the server, which has `callTimeout`.
   *
   * @param what as in "take from the queue mails"
   * @throws LockUnavailableError that says what could not be done; its cause says whether it may have been done all the same
   */
  ask<T>(what: string, step: () => Promise<T>): Promise<T> {
    return this.life.ask(what, step);
  }
}

function isOneOf<K extends Kind>(
  link: ServerLink,
  kinds: readonly K[],
): link is Extract<ServerLink, { kind: K }> {
  return kinds.some((kind) => kind === link.kind);
}

function listed(kinds: readonly string[]): string {
  const last = kinds.at(-1) ?? '';
  return kinds.length < 2 ? last : `${kinds.slice(0, -1).join(', ')} or ${last}`;
}
