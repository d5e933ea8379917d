import {
  Injectable,
  type OnApplicationShutdown,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import type { Cluster } from 'node:cluster';
import { Locks } from '../core/locks.js';
import type { LockSettings } from '../core/settings.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { StandsFor } from '../nest/tokens/class-tokens.js';
import { GuardRunner, RUNNER, type GuardHost } from '../nest/invocation/guard-runner.js';
import { LockLog } from '../nest/logging/lock.log.js';
import { lockServiceToken } from '../nest/tokens/lock.tokens.js';

/** Somebody may have meant seconds. */
const SHORT_TTL_MS = 1_000;

/**
 * Distributed locks on the backend configured in `LockModule`. The application does not start without it. It
 * shuts down last, after jobs and then handlers.
 */
@StandsFor(lockServiceToken())
@Injectable()
export class LockService extends Locks implements OnModuleInit, OnModuleDestroy, OnApplicationShutdown {
  /** @internal */
  readonly [RUNNER]: GuardRunner;
  private readonly log: LockLog;

  /**
   * Created by `LockModule`. Construct it directly only in tests.
   *
   * @param name the name of an additional service, for logs and events
   * @throws LockConfigurationError if a setting is invalid
   */
  constructor(backend: LockBackend, settings: LockSettings = {}, name?: string) {
    super(backend, settings, name);
    const context = name === undefined ? LockService.name : `${LockService.name} ${name}`;
    this.log = new LockLog(this.settings.clock, context);
    this.events.log = this.log;
    // itself, and not functions that lead to it: each would cost every guarded call something
    this[RUNNER] = new GuardRunner(this as unknown as GuardHost);
  }

  /** @throws LockUnavailableError if the lock server is not usable, which fails application startup */
  async onModuleInit(): Promise<void> {
    await this.start();
    const { remote } = this.backend.traits;
    const company = remote ? undefined : signOfOthers();
    if (company !== undefined) this.log.alone(company);
    const { ttlMs } = this.settings;
    if (remote && ttlMs < SHORT_TTL_MS) this.log.short(ttlMs);
  }

  /** Stops starting jobs and lets running ones finish. Locks stay available for handlers. */
  async onModuleDestroy(): Promise<void> {
    const { work, windDown } = this[RUNNER];
    await windDown(() => work.drain());
  }

  /**
   * Calls `stop()`, which rejects waiters and releases held locks. If the application's queues may need the
   * locks for longer, the module calls `stop()` after they have closed.
   */
  async onApplicationShutdown(): Promise<void> {
    if (!this[RUNNER].closesLast) await this.stop();
  }

  /** @internal Closes the features first, because they need the connection to return their messages. */
  override stop(): Promise<void> {
    const { closers } = this[RUNNER].features;
    if (closers.size === 0) return super.stop();
    return Promise.all([...closers].map((close) => close())).then(() => super.stop());
  }
}

/** Why there are probably other processes that take the same locks. */
function signOfOthers(): string | undefined {
  if (process.env['NODE_ENV'] === 'production') return 'NODE_ENV is production';
  // only a child has a channel; nobody else has to load the module
  const cluster = process.connected
    ? (process.getBuiltinModule('node:cluster') as object as Cluster)
    : undefined;
  if (cluster?.isWorker) return 'this is one of several workers of node:cluster';
  return process.env['pm_id'] === undefined ? undefined : 'this is a process of PM2';
}
