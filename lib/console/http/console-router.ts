/** Routes the console's HTTP requests, independently of the web framework. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { LockService } from '../../locks/lock.service.js';
import { runtimeOf } from '../../locks/runtime-of.js';
import { QueueService } from '../../queues/queue.service.js';
import { errorMessage, LockError } from '../../common/errors/errors.js';
import { DetailReader } from '../readers/detail-reader.js';
import { EventStreams } from './event-streams.js';
import { readViolation, writeViolation } from './csrf.js';
import { SnapshotPoller, type Source } from '../readers/snapshot-poller.js';
import { OpenResponses } from './open-responses.js';
import { PageFiles, type PageFile } from './page-files.js';
import { bodyOf, json, reply, send, type Reply } from './replies.js';
import { HttpError } from './request-errors.js';
import type { ConsoleAnswer } from '../state.js';
import { instanceListsOf } from '../readers/instance-lists.js';
import { JOB_CONDITIONS } from '../readers/job-health.js';
import { QUEUE_CONDITIONS } from '../readers/queue-health.js';
import { Query } from './query.js';
import { SnapshotTexts, type Serializer } from './snapshot-texts.js';
import { AdminActions } from '../actions/admin-actions.js';
import { abridgeError, ellipsize } from '../display-values.js';

/** A request that has passed the host's access control. */
export interface ConsoleRequest {
  /** The path below the console, such as `state`; '' for the page; undefined if the trailing slash is missing. */
  readonly subpath: string | undefined;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** Set if middleware has already read it. */
  readonly body?: unknown;
  /** Whether the user may perform admin actions. */
  canWrite(): boolean | Promise<boolean>;
  /** The user's name, for the log and the job records. */
  userName(): string | Promise<string>;
  /** The headers that the application's CSRF protection requires on an action. */
  csrfHeaders?(): Promise<Readonly<Record<string, string>>>;
}

export interface RouterOptions {
  readonly title?: string | undefined;
  /** The application's queue service. Default: one with default settings. */
  readonly queues?: QueueService | undefined;
  /** Whether the console runs outside the application, and so may have been given another prefix. */
  readonly isStandalone?: boolean;
}

type Route = (call: ConsoleRequest, query: Query) => Promise<Reply>;
type Read<T = unknown> = (query: Query, call: ConsoleRequest) => T | Promise<T>;
type ListRead = Read<{ readonly count: number }>;

const QUEUE_SOURCES: readonly Source[] = ['queueNames', 'queues'];

/** Serves the page and its API. Every API route passes the cross-site checks, and actions require write access. */
export class ConsoleRouter {
  private readonly poller: SnapshotPoller;
  private readonly details: DetailReader;
  private readonly actions: AdminActions;
  private readonly streams: EventStreams;
  private readonly responses: OpenResponses;
  private readonly files: PageFiles;
  private readonly texts: SnapshotTexts;
  private readonly warn: (message: string) => void;
  private readonly ownQueues: QueueService | undefined;
  private readonly routes: ReadonlyMap<string, readonly [method: 'GET' | 'POST', route: Route]>;

  constructor(locks: LockService, { title, queues, isStandalone }: RouterOptions = {}) {
    const { clock, server, log } = runtimeOf(locks).context;
    this.warn = (message) => log.warn(message);
    this.texts = new SnapshotTexts(ellipsize(title ?? server.settings.prefix, 100));
    const known = queues ?? new QueueService(locks);
    this.ownQueues = queues ? undefined : known;
    this.poller = new SnapshotPoller(locks, known, isStandalone ? server.settings.prefix : undefined);
    this.details = new DetailReader(this.poller, known, clock);
    this.actions = new AdminActions(locks, known, this.poller);
    this.responses = new OpenResponses(clock);
    this.streams = new EventStreams(this.poller, clock, this.responses);
    this.files = new PageFiles();
    this.routes = new Map<string, readonly ['GET' | 'POST', Route]>([
      ['state', ['GET', (call, query) => this.readState(call, query)]],
      ['events', ['GET', (call, query) => this.openEvents(call, query)]],
      ...Object.entries(this.reads).map(([path, read]) => [path, ['GET', jsonRoute(read)]] as const),
      ['csrf', ['GET', csrfReply]],
      ['act', ['POST', (call) => this.act(call)]],
    ]);
  }

  /** Handles a request without writing to its response; pass the result to `send`. Never rejects. */
  async handle(call: ConsoleRequest): Promise<Reply> {
    try {
      if (!this.responses.tryTrack(call.response))
        throw new HttpError(503, 'The console has too many open requests. Try again later.');
      return await this.route(call);
    } catch (error) {
      const refused: ConsoleAnswer = { done: false, says: abridgeError(errorMessage(error)) };
      if (error instanceof HttpError) return json(refused, error.status, error.headers);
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

  /** Whether a standalone console finds nothing under its prefix. False while a long scan is running. */
  async isPrefixEmpty(): Promise<boolean> {
    return (await this.poller.latest()).summary.emptyPrefix !== undefined;
  }

  /** Ends all event streams and rejects new ones. */
  async close(): Promise<void> {
    this.responses.disconnectStalled();
    this.streams.close();
    await this.poller.close();
    this.ownQueues?.onApplicationShutdown();
  }

  private async route(call: ConsoleRequest): Promise<Reply> {
    const { subpath, request } = call;
    const { method = 'GET' } = request;
    if (subpath === undefined) return redirect(request);
    const file = this.files.of(subpath);
    if (file) {
      if (method !== 'GET' && method !== 'HEAD') throw notAllowed('GET');
      return fileReply(request, await file);
    }
    const [allowed, route] = this.routes.get(subpath) ?? [];
    if (!route || !allowed) throw new HttpError(404, 'Not found.');
    if (method !== allowed) throw notAllowed(allowed);
    const violation = allowed === 'POST' ? writeViolation(request) : readViolation(request);
    if (violation !== undefined) throw new HttpError(403, violation);
    return route(call, new Query(request));
  }

  /** The routes that return a value, as `state.ts` describes them. */
  private get reads(): Readonly<Record<string, Read>> {
    const { poller, details } = this;
    const { jobs, jobPages, queues, pages } = poller;
    const polled =
      (read: Read): Read =>
      (query, call) =>
        poller.latest().then(() => read(query, call));
    // The lists come from the poller's data, which is also empty if it could not be read.
    const listed = (what: string, sources: readonly Source[], read: ListRead): Read =>
      polled(async (query, call) => {
        const page = await read(query, call);
        if (page.count === 0) poller.assertRead(what, sources);
        return page;
      });
    const forWriters =
      (read: Read): Read =>
      (query, call) =>
        requireWrite(call).then(() => read(query, call));
    return {
      jobs: listed('jobs', ['jobs', 'storedJobs'], async (query, call) =>
        jobPages.list(query.list(JOB_CONDITIONS), await canWrite(call)),
      ),
      reruns: forWriters(polled((query) => jobPages.reruns(query.list(JOB_CONDITIONS)))),
      job: polled(async (query, call) =>
        jobPages.details(query.text('name'), query.text('outcome'), query.offset(), await canWrite(call)),
      ),
      runs: polled((query) => jobPages.runs(query.text('job'))),
      run: async (query, call) => details.run(query.text('id'), await canWrite(call)),
      payload: forWriters(polled((query) => jobPages.payload(query.text('job')))),
      handlers: forWriters(polled(() => jobs.handlers)),
      ticks: forWriters((query) => jobPages.preview(query.schedule, query.text('job'))),
      queues: listed('queues', QUEUE_SOURCES, (query) =>
        queues.page(query.list(QUEUE_CONDITIONS), poller.nowMs),
      ),
      queue: polled((query) => {
        const row = queues.rowOf(query.text('name'), poller.nowMs);
        if (row) return row;
        poller.assertRead('queues', QUEUE_SOURCES);
        throw new HttpError(404, 'This queue was not found. A new one appears within 30 seconds.');
      }),
      'dead-letters': async (query, call) =>
        details.deadLetters(query.text('queue'), query.cursor, await canWrite(call)),
      messages: async (query, call) =>
        details.messages(query.text('queue'), query.text('state'), query.cursor, await canWrite(call)),
      locks: listed('locks', ['locks'], (query) =>
        pages.page(query.text('pattern'), query.text('after'), query.lockFilter),
      ),
      contention: polled(() => poller.contention.keys),
      instances: async (query) => {
        const { cluster } = await poller.latest();
        if (!cluster.replicas?.length) poller.assertRead('instances', ['jobs', 'groups']);
        return instanceListsOf(cluster, query.text('search'), {
          instances: query.offset(),
          leaders: query.offset('leaders'),
          shards: query.offset('shards'),
        });
      },
    };
  }

  private async readState(call: ConsoleRequest, query: Query): Promise<Reply> {
    const serialize = await this.serializerFor(call, query);
    return reply(200, serialize(await this.poller.latest()));
  }

  private async openEvents(call: ConsoleRequest, query: Query): Promise<Reply> {
    return this.streams.open(call.response, await this.serializerFor(call, query));
  }

  private async act(call: ConsoleRequest): Promise<Reply> {
    await requireWrite(call);
    const body = await bodyOf(call.request, call.body);
    return json(await this.actions.act(body, await call.userName()));
  }

  private async serializerFor(call: ConsoleRequest, query: Query): Promise<Serializer> {
    return this.texts.serializer(await canWrite(call), query.has('summary'));
  }
}

function jsonRoute(read: Read): Route {
  return async (call, query) => json(await read(query, call));
}

async function canWrite(call: ConsoleRequest): Promise<boolean> {
  return (await call.canWrite()) === true;
}

async function requireWrite(call: ConsoleRequest): Promise<void> {
  if (!(await canWrite(call))) throw new HttpError(403, 'You have read-only access to this console.');
}

async function csrfReply(call: ConsoleRequest): Promise<Reply> {
  await requireWrite(call);
  return { ...json((await call.csrfHeaders?.()) ?? {}), setsCookies: true };
}

/** Adds the trailing slash that the page's URLs need. The location is relative, because a proxy may strip a prefix. */
function redirect({ url = '' }: IncomingMessage): Reply {
  const [path = '', query] = url.split('?', 2);
  const last = path.slice(path.lastIndexOf('/') + 1);
  const location = `./${last}/${query === undefined ? '' : `?${query}`}`;
  return reply(302, '', { location });
}

function fileReply({ headers, method }: IncomingMessage, { type, text, etag }: PageFile): Reply {
  const isCached = headers['if-none-match'] === etag;
  const fileHeaders = { 'content-type': type, 'cache-control': 'private, no-cache', etag };
  return reply(isCached ? 304 : 200, isCached || method === 'HEAD' ? '' : text, fileHeaders);
}

function notAllowed(allowed: string): HttpError {
  return new HttpError(405, `Method not allowed; use ${allowed}.`, { allow: allowed });
}
