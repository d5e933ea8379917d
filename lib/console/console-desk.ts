import type { IncomingMessage, ServerResponse } from 'node:http';
import type { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../locks/runner-of.js';
import { QueueService } from '../queues/queue.service.js';
import { errorMessage, LockError } from '../seam/errors.js';
import { EventStreams } from './event-streams.js';
import { readingObjection, writingObjection } from './gate.js';
import { Lookout, type Picture } from './lookout.js';
import { PageFiles } from './page-files.js';
import { bodyOf, queryOf, Refusal, reply, send } from './replies.js';
import type { ConsoleAnswer, ConsoleState } from './state.js';
import { Steering, WrongAction } from './steering.js';
import { cut } from './text.js';

/** One request, by whomever it was let in. */
export interface Visit {
  /** What stands behind the path of the console, as in `state`; '' for the page; undefined when not even a slash does. */
  readonly part: string | undefined;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** When somebody has read it. */
  readonly body?: unknown;
  /** Whether this visitor may change anything. */
  writes(): boolean | Promise<boolean>;
  /** Who it is, for the log and the records. */
  by(): string;
}

/** What a desk is set up with. */
export interface DeskOptions {
  readonly title?: string | undefined;
  /** The queues of the application, with its settings; else others are made. */
  readonly queues?: QueueService | undefined;
  /** Where the files of the page are. */
  readonly page?: string | undefined;
}

const LONGEST_PATTERN = 500;

type Route = (visit: Visit) => Promise<void>;

/** Answers what the page of the console asks, on any server: the state, the locks, and what somebody does. */
export class ConsoleDesk {
  private readonly title: string;
  private readonly lookout: Lookout;
  private readonly steering: Steering;
  private readonly streams: EventStreams;
  private readonly files: PageFiles;
  /** Of each picture, for those who may change something and for the others: however many look, it is written twice at most. */
  private readonly texts = new WeakMap<Picture, Map<boolean, string>>();
  private readonly warn: (message: string) => void;
  private readonly ownQueues: QueueService | undefined;
  private readonly routes: ReadonlyMap<string, readonly [method: 'GET' | 'POST', route: Route]>;

  constructor(locks: LockService, { title, queues, page }: DeskOptions = {}) {
    const runner = runnerOf(locks);
    const { clock, server } = runner;
    this.warn = (message) => runner.warn(message);
    this.title = cut(title ?? server.settings.prefix, 100);
    const known = queues ?? new QueueService(locks);
    this.ownQueues = queues ? undefined : known;
    this.lookout = new Lookout(locks, known);
    this.steering = new Steering(locks, known, this.lookout);
    this.streams = new EventStreams(this.lookout, clock);
    this.files = new PageFiles(page);
    this.routes = new Map([
      ['state', ['GET', (visit) => this.tellState(visit)]],
      ['events', ['GET', (visit) => this.tellEvents(visit)]],
      ['locks', ['GET', (visit) => this.tellLocks(visit)]],
      ['runs', ['GET', (visit) => this.tellRuns(visit)]],
      ['act', ['POST', (visit) => this.act(visit)]],
    ]);
  }

  /** Never rejects. */
  async answer(visit: Visit): Promise<void> {
    const { response } = visit;
    try {
      await this.route(visit);
    } catch (error) {
      if (response.headersSent) return void response.end();
      const refused: ConsoleAnswer = { done: false, says: cut(errorMessage(error)) };
      if (error instanceof Refusal) return reply(response, error.status, refused, error.headers);
      if (error instanceof WrongAction) return reply(response, 400, refused);
      // what is no error of ours may say what is nobody's business
      const isOurs = error instanceof LockError;
      if (!isOurs) this.warn(`The console failed: ${errorMessage(error)}`);
      reply(response, isOurs ? 503 : 500, isOurs ? refused : { done: false, says: 'The console failed.' });
    }
  }

  /** Ends all streams; whoever comes later is turned away. */
  async close(): Promise<void> {
    this.streams.close();
    await this.lookout.close();
    this.ownQueues?.onApplicationShutdown();
  }

  private async route(visit: Visit): Promise<void> {
    const { part, request, response } = visit;
    const { method = 'GET' } = request;
    if (part === undefined) return redirect(request, response);
    const file = this.files.of(part);
    if (file) {
      if (method !== 'GET' && method !== 'HEAD') throw notAllowed('GET');
      return sendFile(request, response, await file);
    }
    const [allowed, route] = this.routes.get(part) ?? [];
    if (!route || !allowed) throw new Refusal(404, 'Not found.');
    if (method !== allowed) throw notAllowed(allowed);
    const objection = allowed === 'POST' ? writingObjection(request) : readingObjection(request);
    if (objection !== undefined) throw new Refusal(403, objection);
    await route(visit);
  }

  private async tellState(visit: Visit): Promise<void> {
    const textOf = await this.textFor(visit);
    send(visit.response, 200, textOf(await this.lookout.look()));
  }

  private async tellEvents(visit: Visit): Promise<void> {
    const { response } = visit;
    if (this.streams.isFull)
      throw new Refusal(
        503,
        'Too many console pages are open, or the application is shutting down. Try again later.',
      );
    const textOf = await this.textFor(visit);
    // whoever compresses or collects answers on the way would keep these back
    response.writeHead(200, {
      'content-type': 'text/event-stream; charset=utf-8',
      'cache-control': 'no-store, no-transform',
      'x-accel-buffering': 'no',
      'x-content-type-options': 'nosniff',
    });
    await this.streams.open(response, textOf);
  }

  private async tellLocks({ request, response }: Visit): Promise<void> {
    const query = queryOf(request);
    const [pattern = '', after = ''] = ['pattern', 'after'].map((name) => query.get(name) ?? '');
    if (pattern.length > LONGEST_PATTERN || after.length > LONGEST_PATTERN)
      throw new Refusal(400, `The pattern is too long; use at most ${LONGEST_PATTERN} characters.`);
    await this.lookout.look();
    reply(response, 200, await this.lookout.pages.page(pattern, after));
  }

  private async tellRuns({ request, response }: Visit): Promise<void> {
    const job = queryOf(request).get('job') ?? '';
    await this.lookout.look();
    reply(response, 200, this.lookout.jobs.runs(job));
  }

  private async act(visit: Visit): Promise<void> {
    if ((await visit.writes()) !== true) throw new Refusal(403, 'You have read-only access to this console.');
    const body = await bodyOf(visit.request, visit.body);
    reply(visit.response, 200, await this.steering.act(body, visit.by()));
  }

  /** The picture as text, with what this visitor may do. */
  private async textFor(visit: Visit): Promise<(picture: Picture) => string> {
    const write = (await visit.writes()) === true;
    const { title, texts } = this;
    return (picture) => {
      const known = texts.get(picture) ?? new Map<boolean, string>();
      texts.set(picture, known);
      const text = known.get(write) ?? JSON.stringify({ ...picture, title, write } satisfies ConsoleState);
      known.set(write, text);
      return text;
    };
  }
}

/** To the address with a slash behind it, from which the page finds the rest; as the browser sees it, whatever a proxy strips. */
function redirect({ url = '' }: IncomingMessage, response: ServerResponse): void {
  const [path = '', query] = url.split('?', 2);
  const last = path.slice(path.lastIndexOf('/') + 1);
  const location = `./${last}/${query === undefined ? '' : `?${query}`}`;
  send(response, 302, '', { location });
}

function sendFile(
  { headers, method }: IncomingMessage,
  response: ServerResponse,
  { type, text, etag }: { readonly type: string; readonly text: Buffer; readonly etag: string },
): void {
  const isKnown = headers['if-none-match'] === etag;
  const facts = { 'content-type': type, 'cache-control': 'private, no-cache', etag };
  send(response, isKnown ? 304 : 200, isKnown || method === 'HEAD' ? '' : text, facts);
}

function notAllowed(allowed: string): Refusal {
  return new Refusal(405, `Method not allowed; use ${allowed}.`, { allow: allowed });
}
