import { expect } from '@jest/globals';
import { Controller, Get, Injectable, Query, type ModuleMetadata } from '@nestjs/common';
import {
  HealthCheckService,
  TerminusModule,
  type HealthCheckResult,
  type HealthIndicatorResult,
} from '@nestjs/terminus';
import { LockModule, memory, type LockBackend } from 'nestjs-interlock';
import {
  LockHealthIndicator,
  LockHealthModule,
  type LockHealthDetails,
  type LockHealthOptions,
} from 'nestjs-interlock/terminus';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { serve, type HttpApp } from './http-app.js';
import { SECRET } from '../servers/health-scenarios.js';

/** Set by the jest project. */
declare const NEST_MAJOR: 10 | 11 | 12;

/** Generous for a loaded machine. */
const TIMEOUT_MS = 1_500;
const BEAT_MS = 5;
/** How far a response may exceed its timeout. */
const GRACE_BEATS = 10;

@Injectable()
class Checks {
  constructor(
    private readonly health: HealthCheckService,
    private readonly locks: LockHealthIndicator,
  ) {}

  check(options: LockHealthOptions): Promise<HealthCheckResult> {
    return this.health.check([() => this.timed(options)]);
  }

  /** Adds the timer ticks between the timeout and the response. Unlike elapsed time, they exclude machine stalls. */
  private async timed(options: LockHealthOptions): Promise<HealthIndicatorResult<'locks'>> {
    let lateBeats = 0;
    let beat: NodeJS.Timeout | undefined;
    const answer = this.locks.isHealthy('locks', { timeout: TIMEOUT_MS, ...options });
    // like the library's timeouts, this one runs as two halves, so that a stall delays both alike
    let due = setTimeout(() => {
      due = setTimeout(() => (beat = setInterval(() => lateBeats++, BEAT_MS)), TIMEOUT_MS / 2);
    }, TIMEOUT_MS / 2);
    try {
      const { locks } = await answer;
      return { locks: { ...locks, lateBeats } };
    } catch (error) {
      // Terminus 10 reports `down` by an error
      Object.assign((error as { causes: { locks: object } }).causes.locks, { lateBeats });
      throw error;
    } finally {
      clearTimeout(due);
      clearInterval(beat);
    }
  }
}

@Controller('health')
class HealthController {
  constructor(private readonly checks: Checks) {}

  @Get()
  check(@Query('probe') probe: 'ping' | 'lock' = 'ping'): Promise<HealthCheckResult> {
    return this.checks.check({ maxAge: 0, probe });
  }

  @Get('named')
  named(@Query('name') name: string): Promise<HealthCheckResult> {
    return this.checks.check({ locks: name });
  }

  @Get('wrong')
  wrong(): Promise<HealthCheckResult> {
    return this.checks.check({ timeout: NaN });
  }
}

function application(
  backend: LockBackend,
  options: { name?: string; startTimeout?: number },
): ModuleMetadata {
  return {
    imports: [
      LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: TIMEOUT_MS, ...options }),
      TerminusModule.forRoot({ logger: false }),
      LockHealthModule,
    ],
    controllers: [HealthController],
    providers: [Checks],
  };
}

/** Closed after the test. */
export function app(backend: LockBackend = memory(), name?: string): Promise<HttpApp> {
  return serve(application(backend, name === undefined ? {} : { name }));
}

/** The caller must close it. */
export function lastingApp(backend: LockBackend): Promise<HttpApp> {
  return serve(application(backend, { startTimeout: 60_000 }), undefined, undefined, (opened) => opened);
}

type Details = LockHealthDetails & { readonly status: string };
export interface HealthResponse extends Details {
  readonly http: number;
  /** The status of the whole check. */
  readonly overall: string;
}

/** Requests the health over HTTP, and asserts a timely 200 or 503 without secrets. */
export async function getHealth({ get }: HttpApp, path = '/health'): Promise<HealthResponse> {
  const { status, body } = await get(path);
  expect([200, 503]).toContain(status);
  expect(JSON.stringify(body)).not.toContain(SECRET);
  const { status: overall, details } = body as {
    status: string;
    details: { locks: Details & { lateBeats: number } };
  };
  const { lateBeats, ...locks } = details.locks;
  checkTiming(() => expect(lateBeats).toBeLessThan(GRACE_BEATS));
  return { http: status, overall, ...locks };
}

/** How each Terminus version reports working locks with a server down. */
const DEGRADED =
  NEST_MAJOR === 12
    ? { http: 200, overall: 'degraded', status: 'degraded' }
    : { http: 200, overall: 'ok', status: 'up', degraded: true };
export const UP = { http: 200, overall: 'ok', status: 'up' };
export const DOWN = { http: 503, overall: 'error', status: 'down' };
export const VERDICTS = { up: UP, degraded: DEGRADED, down: DOWN };
