import type { IncomingMessage, ServerResponse } from 'node:http';
import type { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../nest/invocation/runner-of.js';
import { QueueService } from '../queues/queue.service.js';
import { errorMessage, LockError } from '../common/errors.js';
import { DetailReader } from './detail-reader.js';
import { EventStreams } from './event-streams.js';
import { readingObjection, writingObjection } from './gate.js';
import { Lookout, type Picture } from './lookout.js';
import { OpenResponses } from './open-responses.js';
import { PageFiles, type PageFile } from './page-files.js';
import { bodyOf, json, queryOf, reply, send, type Reply } from './replies.js';
import { Refusal } from './request-errors.js';
import type { ConsoleAnswer, ConsoleState } from './state.js';
import { Steering } from './steering.js';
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
  /** The headers that the application's CSRF protection requires on an action. */
  csrfHeaders?(): Promise<Readonly<Record<string, string>>>;
}

/** What a desk is set up with. */
export interface DeskOptions {
  readonly title?: string | undefined;
  /** The queues of the application, with its settings; else others are made. */
  readonly queues?: QueueService | undefined;
}

const LONGEST_PATTERN = 500;

type Route = (visit: Visit) => Promise<Reply>;

/** Answers what the page of the console asks, on any server: the state, the locks, and what somebody does. */
export class ConsoleDesk {
  private readonly title: string;
  private readonly lookout: Lookout;
  private readonly details: DetailReader;
  private readonly steering: Steering;
  private readonly streams: EventStreams;
  private readonly responses: OpenResponses;
  private readonly files: PageFiles;
  /** Of each picture, for those who may change something and for the others: however many look, it is written twice at most. */
  private readonly texts = new WeakMap<Picture, Map<boolean, string>>();
  private readonly warn: (message: string) => void;
  private readonly ownQueues: QueueService | undefined;
  private readonly routes: ReadonlyMap<string, readonly [method: 'GET' | 'POST', route: Route]>;

  constructor(locks: LockService, { title, queues }: DeskOptions = {}) {
    const runner = runnerOf(locks);
    const { clock, server } = runner;
    this.warn = (message) => runner.warn(message);
    this.title = cut(title ?? server.settings.prefix, 100);
    const known = queues ?? new QueueService(locks);
    this.ownQueues = queues ? undefined : known;
    this.lookout = new Lookout(locks, known);
    this.details = new DetailReader(this.lookout, known, clock);
    this.steering = new Steering(locks, known, this.lookout);
    this.responses = new OpenResponses(clock);
    this.streams = new EventStreams(this.lookout, clock, this.responses);
    this.files = new PageFiles();
    this.routes = new Map<string, readonly ['GET' | 'POST', Route]>([
      ['state', ['GET', (visit) => this.tellState(visit)]],
      ['events', ['GET', (visit) => this.tellEvents(visit)]],
      ['locks', ['GET', (visit) => this.tellLocks(visit)]],
      ['runs', ['GET', (visit) => this.tellRuns(visit)]],
      ['run', ['GET', (visit) => this.readRun(visit)]],
      ['dead-letters', ['GET', (visit) => this.readDeadLetters(visit)]],
      ['csrf', ['GET', csrfReply]],
      ['act', ['POST', (visit) => this.act(visit)]],
    ]);
  }

  /** Handles a request without writing to its response; pass the result to `send`. Never rejects. */
  async answer(visit: Visit): Promise<Reply> {
    try {
      if (!this.responses.admit(visit.response))
        throw new Refusal(503, 'The console has too many open requests. Try again later.');
      return await this.route(visit);
    } catch (error) {
      const refused: ConsoleAnswer = { done: false, says: cut(errorMessage(error)) };
      if (error instanceof Refusal) return json(refused, error.status, error.headers);
      if (error instanceof LockError) return json(refused, 503);
      // other errors may contain confidential details
      this.warn(`The console failed: ${errorMessage(error)}`);
      return json({ done: false, says: 'The console failed.' }, 500);
    }
  }

  /** Never throws, even if middleware hooks into the response and fails. */
  send(response: ServerResponse, prepared: Reply): void {
    try {
      send(response, prepared);
    } catch (error) {
      this.warn(`The console could not send a response: ${errorMessage(error)}`);
      response.destroy();
    }
  }

  /** Ends all streams; whoever comes later is turned away. */
  async close(): Promise<void> {
    this.responses.disconnectStalled();
    this.streams.close();
    await this.lookout.close();
    this.ownQueues?.onApplicationShutdown();
  }

  private async route(visit: Visit): Promise<Reply> {
    const { part, request } = visit;
    const { method = 'GET' } = request;
    if (part === undefined) return redirect(request);
    const file = this.files.of(part);
    if (file) {
      if (method !== 'GET' && method !== 'HEAD') throw notAllowed('GET');
      return fileReply(request, await file);
    }
    const [allowed, route] = this.routes.get(part) ?? [];
    if (!route || !allowed) throw new Refusal(404, 'Not found.');
    if (method !== allowed) throw notAllowed(allowed);
    const objection = allowed === 'POST' ? writingObjection(request) : readingObjection(request);
    if (objection !== undefined) throw new Refusal(403, objection);
    return route(visit);
  }

  private async tellState(visit: Visit): Promise<Reply> {
    const textOf = await this.textFor(visit);
    return reply(200, textOf(await this.lookout.look()));
  }

  private async tellEvents(visit: Visit): Promise<Reply> {
    return this.streams.open(visit.response, await this.textFor(visit));
  }

  private async tellLocks({ request }: Visit): Promise<Reply> {
    const query = queryOf(request);
    const [pattern = '', after = ''] = ['pattern', 'after'].map((name) => query.get(name) ?? '');
    if (pattern.length > LONGEST_PATTERN || after.length > LONGEST_PATTERN)
      throw new Refusal(400, `The pattern is too long; use at most ${LONGEST_PATTERN} characters.`);
    await this.lookout.look();
    return json(await this.lookout.pages.page(pattern, after, query.get('ticks') === 'hide'));
  }

  private async tellRuns({ request }: Visit): Promise<Reply> {
    const job = queryOf(request).get('job') ?? '';
    await this.lookout.look();
    return json(this.lookout.jobs.runs(job));
  }

  private async readRun({ request }: Visit): Promise<Reply> {
    return json(await this.details.run(queryOf(request).get('id') ?? ''));
  }

  private async readDeadLetters(visit: Visit): Promise<Reply> {
    const query = queryOf(visit.request);
    const [queue, cursor] = [query.get('queue') ?? '', query.get('after') ?? undefined];
    return json(await this.details.deadLetters(queue, cursor, (await visit.writes()) === true));
  }

  private async act(visit: Visit): Promise<Reply> {
    await requireWrite(visit);
    const body = await bodyOf(visit.request, visit.body);
    return json(await this.steering.act(body, visit.by()));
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

async function requireWrite(visit: Visit): Promise<void> {
  if ((await visit.writes()) !== true) throw new Refusal(403, 'You have read-only access to this console.');
}

async function csrfReply(visit: Visit): Promise<Reply> {
  await requireWrite(visit);
  return { ...json((await visit.csrfHeaders?.()) ?? {}), setsCookies: true };
}

/** To the address with a slash behind it, from which the page finds the rest; as the browser sees it, whatever a proxy strips. */
function redirect({ url = '' }: IncomingMessage): Reply {
  const [path = '', query] = url.split('?', 2);
  const last = path.slice(path.lastIndexOf('/') + 1);
  const location = `./${last}/${query === undefined ? '' : `?${query}`}`;
  return reply(302, '', { location });
}

function fileReply({ headers, method }: IncomingMessage, { type, text, etag }: PageFile): Reply {
  const isKnown = headers['if-none-match'] === etag;
  const facts = { 'content-type': type, 'cache-control': 'private, no-cache', etag };
  return reply(isKnown ? 304 : 200, isKnown || method === 'HEAD' ? '' : text, facts);
}

function notAllowed(allowed: string): Refusal {
  return new Refusal(405, `Method not allowed; use ${allowed}.`, { allow: allowed });
}
