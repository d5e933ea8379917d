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
import { serve, type HttpApp } from './http-app.js';
import { SECRET } from '../servers/troubled-servers.js';

/** Set by the jest project. */
declare const NEST_MAJOR: 10 | 11 | 12;

/** Long enough for a busy machine: whoever is silent for longer is not there. */
const TIMEOUT_MS = 1_500;
const BEAT_MS = 5;
/** What an answer may take beyond its time-out. */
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

  /** Adds how many beats the event loop had for the answer after the time-out: none while the machine stood still. */
  private async timed(options: LockHealthOptions): Promise<HealthIndicatorResult<'locks'>> {
    let lateBeats = 0;
    let beat: NodeJS.Timeout | undefined;
    const answer = this.locks.isHealthy('locks', { timeout: TIMEOUT_MS, ...options });
    const due = setTimeout(() => (beat = setInterval(() => lateBeats++, BEAT_MS)), TIMEOUT_MS);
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

function application(backend: LockBackend, name?: string): ModuleMetadata {
  return {
    imports: [
      LockModule.forRoot({ backend, callTimeout: TIMEOUT_MS, ...(name !== undefined && { name }) }),
      TerminusModule.forRoot({ logger: false }),
      LockHealthModule,
    ],
    controllers: [HealthController],
    providers: [Checks],
  };
}

/** It is closed after the test. */
export function app(backend: LockBackend = memory(), name?: string): Promise<HttpApp> {
  return serve(application(backend, name));
}

/** It is closed by whoever opened it. */
export function lastingApp(backend: LockBackend): Promise<HttpApp> {
  return serve(application(backend), undefined, undefined, (opened) => opened);
}

type Details = LockHealthDetails & { readonly status: string };
export interface Answer extends Details {
  readonly http: number;
  /** Of the whole check. */
  readonly overall: string;
}

/** Asks over HTTP, and checks that the answer came in time and is none of a broken application. */
export async function ask({ get }: HttpApp, path = '/health'): Promise<Answer> {
  const { status, body } = await get(path);
  expect([200, 503]).toContain(status);
  expect(JSON.stringify(body)).not.toContain(SECRET);
  const { status: overall, details } = body as {
    status: string;
    details: { locks: Details & { lateBeats: number } };
  };
  const { lateBeats, ...locks } = details.locks;
  expect(lateBeats).toBeLessThan(GRACE_BEATS);
  return { http: status, overall, ...locks };
}

/** What the two lines of Terminus make of locks that work though a server is missing. */
const DEGRADED =
  NEST_MAJOR === 12
    ? { http: 200, overall: 'degraded', status: 'degraded' }
    : { http: 200, overall: 'ok', status: 'up', degraded: true };
export const UP = { http: 200, overall: 'ok', status: 'up' };
export const DOWN = { http: 503, overall: 'error', status: 'down' };
export const VERDICTS = { up: UP, degraded: DEGRADED, down: DOWN };
