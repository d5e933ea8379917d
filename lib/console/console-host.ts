import type { IncomingMessage } from 'node:http';
import { Logger, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import type { LockService } from '../locks/lock.service.js';
import type { QueueService } from '../queues/queue.service.js';
import { printable } from '../common/errors.js';
import { ConsoleDesk } from './console-desk.js';
import type { ConsoleOptions } from './console-options.js';
import { rawResponse, sendAfterInterceptors, type PlatformResponse } from './platform-response.js';

const LONGEST_NAME = 100;
/** What guards leave of somebody, the likeliest first. */
const NAMES = ['name', 'username', 'email', 'id', 'sub'] as const;

/** What Express hands over is what Node does; Fastify has that inside. */
export interface AnyRequest extends IncomingMessage {
  readonly raw?: IncomingMessage;
  readonly body?: unknown;
  readonly originalUrl?: string;
}

/** A console inside of an application. */
export class ConsoleHost implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly desk: ConsoleDesk;

  constructor(
    locks: LockService,
    queues: QueueService | undefined,
    private readonly options: ConsoleOptions,
    private readonly openPath: string | undefined,
  ) {
    this.desk = new ConsoleDesk(locks, { title: options.title, queues });
  }

  async answer(request: AnyRequest, response: PlatformResponse, part: string | undefined): Promise<void> {
    const { raw = request, body, originalUrl, url = '' } = request;
    const [path = ''] = (originalUrl ?? url).split('?', 1);
    const reply = await this.desk.answer({
      part: part ?? (path.endsWith('/') ? '' : undefined),
      request: raw,
      response: rawResponse(response),
      body,
      writes: () => this.mayWrite(request),
      by: () => this.nameOf(request),
      csrfHeaders: () => this.csrfHeaders(request, response),
    });
    await sendAfterInterceptors(response, reply, (final) => this.desk.send(rawResponse(response), final));
  }

  onApplicationBootstrap(): void {
    if (this.openPath === undefined) return;
    const what = `The console at "${this.openPath}" is open to anyone who can reach this application. Use guards to restrict access.`;
    new Logger('LockConsoleModule').warn(what);
  }

  /** Before the server closes, which waits for its connections. */
  onModuleDestroy(): Promise<void> {
    return this.desk.close();
  }

  private mayWrite(request: AnyRequest): boolean | Promise<boolean> {
    const { write = false } = this.options;
    return typeof write === 'function' ? write(request as never) : write;
  }

  private async csrfHeaders(
    request: AnyRequest,
    response: PlatformResponse,
  ): Promise<Record<string, string>> {
    const { csrfToken, csrfHeader = 'x-csrf-token' } = this.options;
    return csrfToken ? { [csrfHeader]: await csrfToken(request as never, response as never) } : {};
  }

  private nameOf(request: AnyRequest): string {
    const { by } = this.options;
    const name = by ? by(request as never) : (userOf(request) ?? request.socket.remoteAddress);
    return printable(String(name ?? '').replaceAll('\n', ' ')).slice(0, LONGEST_NAME) || 'somebody';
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
