/** A Terminus health indicator for the lock servers. */
import { Injectable } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import * as terminus from '@nestjs/terminus';
import type { HealthIndicatorResult } from '@nestjs/terminus';
import type { NodeHealth } from '../../spi/lock-backend.js';
import { errorMessage, LockConfigurationError } from '../../common/errors/errors.js';
import type { HealthOptions, LockHealth } from '../../core/health/health-checker.js';
import type { LockService } from '../../locks/lock.service.js';
import { lockServiceToken } from '../../nest/tokens/lock.tokens.js';

/** Options of the lock health check. */
export interface LockHealthOptions extends HealthOptions {
  /** The `name` of the lock service. Default: the unnamed service. */
  readonly locks?: string;
}

/** Details reported alongside `status` for a lock service. */
export interface LockHealthDetails {
  /** The name of the backend. */
  readonly backend?: string;
  /** Duration of the check in milliseconds. */
  readonly latencyMs?: number;
  /** The reason, if the service is not up. */
  readonly message?: string;
  /** Health of each lock server. */
  readonly nodes?: readonly NodeHealth[];
  /** True when the status is `up` because this Terminus (10 or 11) has no `degraded`. */
  readonly degraded?: true;
}

/** The exports that differ between versions. Copied, because bundlers reject a reference to a missing export. */
const { HealthIndicatorService, HealthCheckError } = { ...terminus } as {
  readonly HealthIndicatorService?: typeof terminus.HealthIndicatorService;
  readonly HealthCheckError?: new (message: string, causes: unknown) => Error;
};

/** Terminus 11 omits entries that are neither up nor down. */
const SUPPORTS_DEGRADED =
  HealthIndicatorService !== undefined && 'degraded' in new HealthIndicatorService().check('locks');

/**
 * Reports the health of the lock servers to Terminus.
 *
 * @example
 * this.health.check([() => this.locks.isHealthy('locks')])
 */
@Injectable()
export class LockHealthIndicator {
  constructor(private readonly modules: ModuleRef) {}

  /**
   * Returns `up` if all servers are up. If locks work but a server is down, returns `degraded` with Terminus
   * 12, or `up` with `degraded: true` with older versions. Otherwise returns `down`. Never exceeds its
   * timeout, and rejects only with Terminus 10, which requires a `HealthCheckError` for `down`.
   *
   * @param key the name of the entry in the health response
   */
  async isHealthy<const Key extends string>(
    key: Key,
    options: LockHealthOptions = {},
  ): Promise<HealthIndicatorResult<Key>> {
    const report = await this.report(key, options);
    if (!HealthIndicatorService && HealthCheckError && report[key].status === 'down')
      throw new HealthCheckError('The lock health check failed.', report);
    return report;
  }

  private async report<Key extends string>(
    key: Key,
    options: LockHealthOptions,
  ): Promise<HealthIndicatorResult<Key>> {
    const { locks, ...rest } = options;
    try {
      return entry(key, await this.serviceNamed(locks).health(rest));
    } catch (error) {
      // an invalid option or a missing service; a health probe must not throw
      return result(key, 'down', { message: errorMessage(error) });
    }
  }

  private serviceNamed(name: string | undefined): LockService {
    const token = lockServiceToken(name);
    try {
      return this.modules.get<LockService>(token, { strict: false });
    } catch (cause) {
      const options = name === undefined ? '' : `{ name: '${name}' }`;
      throw new LockConfigurationError(
        `No module provides the lock service that this health check uses; import LockModule.forRoot(${options}) in this application.`,
        { cause },
      );
    }
  }
}

function entry<Key extends string>(key: Key, health: LockHealth): HealthIndicatorResult<Key> {
  const { status, backend, latencyMs, nodes, error } = health;
  const details = { backend, latencyMs, ...(error !== undefined && { message: error }), nodes };
  if (status !== 'degraded' || SUPPORTS_DEGRADED) return result(key, status, details);
  return result(key, 'up', { degraded: true, ...details });
}

function result<Key extends string>(
  key: Key,
  status: LockHealth['status'],
  details: LockHealthDetails,
): HealthIndicatorResult<Key> {
  return { [key]: { status, ...details } } as HealthIndicatorResult<Key>;
}
