/** Connects the console router to a Nest application. */
import type { IncomingMessage } from 'node:http';
import { type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import type { LockService } from '../../locks/lock.service.js';
import type { QueueService } from '../../queues/queue.service.js';
import { printable } from '../../common/errors/errors.js';
import { ConsoleRouter } from '../http/console-router.js';
import type { ConsoleOptions } from '../console-options.js';
import { rawResponse, sendAfterInterceptors, type PlatformResponse } from './platform-response.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import type { Clock } from '../../common/time/clock.js';
import { settledWithin } from '../../common/time/timeouts.js';
import { runtimeOf } from '../../locks/runtime-of.js';

const HOOK_TIMEOUT_MS = 10_000;
const MAX_NAME_LENGTH = 100;
/** The properties of `request.user` that may name the user, in order of preference. */
const NAMES = ['name', 'username', 'email', 'id', 'sub'] as const;

/** Express extends Node's request; Fastify wraps it in `raw`. */
export interface PlatformRequest extends IncomingMessage {
  readonly raw?: IncomingMessage;
  readonly body?: unknown;
  readonly originalUrl?: string;
}

/** Adapts platform requests and console options to the router, and closes it at shutdown. */
export class ConsoleHost implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly router: ConsoleRouter;
  private readonly clock: Clock;

  constructor(
    locks: LockService,
    queues: QueueService | undefined,
    private readonly options: ConsoleOptions,
    private readonly openPath: string | undefined,
  ) {
    this.router = new ConsoleRouter(locks, { title: options.title, queues });
    this.clock = runtimeOf(locks).context.clock;
  }

  async handle(
    request: PlatformRequest,
    response: PlatformResponse,
    subpath: string | undefined,
  ): Promise<void> {
    const { raw = request, body, originalUrl, url = '' } = request;
    const [path = ''] = (originalUrl ?? url).split('?', 1);
    const reply = await this.router.handle({
      subpath: subpath ?? (path.endsWith('/') ? '' : undefined),
      request: raw,
      response: rawResponse(response),
      body,
      canWrite: () => this.mayWrite(request),
      userName: () => this.nameOf(request),
      csrfHeaders: () => this.csrfHeaders(request, response),
    });
    await sendAfterInterceptors(response, reply, (final) => this.router.send(rawResponse(response), final));
  }

  onApplicationBootstrap(): void {
    if (this.openPath === undefined) return;
    const warning = `The console at "${this.openPath}" is open to anyone who can reach this application. Use guards to restrict access.`;
    nestLogSink('LockConsoleModule').warn(warning);
  }

  /** Runs before the HTTP server closes, which would wait for open streams. */
  onModuleDestroy(): Promise<void> {
    return this.router.close();
  }

  private mayWrite(request: PlatformRequest): boolean | Promise<boolean> {
    const { write = false } = this.options;
    return typeof write === 'function' ? this.callHook('write', () => write(request as never)) : write;
  }

  private async csrfHeaders(
    request: PlatformRequest,
    response: PlatformResponse,
  ): Promise<Record<string, string>> {
    const { csrfToken, csrfHeader = 'x-csrf-token' } = this.options;
    if (!csrfToken) return {};
    return {
      [csrfHeader]: await this.callHook('csrfToken', () => csrfToken(request as never, response as never)),
    };
  }

  private async nameOf(request: PlatformRequest): Promise<string> {
    const { by } = this.options;
    const name = by
      ? await this.callHook('by', () => by(request as never))
      : (userOf(request) ?? request.socket.remoteAddress);
    return printable(String(name ?? '').replaceAll('\n', ' ')).slice(0, MAX_NAME_LENGTH) || 'somebody';
  }

  /** A hook that hangs must fail its request, because the console admits only so many at a time. */
  private async callHook<T>(option: keyof ConsoleOptions, hook: () => T | Promise<T>): Promise<T> {
    const result = Promise.resolve(hook());
    if (await settledWithin(this.clock, HOOK_TIMEOUT_MS, result)) return result;
    throw new Error(`its option ${option} did not return within ${HOOK_TIMEOUT_MS} ms`);
  }
}

function userOf(request: object): string | undefined {
  const user: unknown = Reflect.get(request, 'user');
  if (typeof user === 'string') return user;
  if (typeof user !== 'object' || user === null) return undefined;
  for (const field of NAMES) {
    const name: unknown = Reflect.get(user, field);
    if ((typeof name === 'string' && name !== '') || typeof name === 'number') return String(name);
  }
  return undefined;
}
