import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type {
  ConsoleAction,
  ConsoleAnswer,
  ConsoleState,
  DeadLetterRow,
  LockPage,
  LockRow,
  RunDetails,
  RunRow,
} from '../../../lib/console/state.js';

const PAGE_LENGTH = 20;
const TYPES: Readonly<Record<string, string>> = { html: 'text/html', css: 'text/css', js: 'text/javascript' };
/** At least as strict as the real console's policy. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'";

/** Serves the API of `lib/console/state.ts` with data that the test supplies. */
export class StubServer implements AsyncDisposable {
  /** The received actions, in order. */
  readonly actions: { readonly action: ConsoleAction; readonly header: unknown }[] = [];
  answer: ConsoleAnswer = { done: true, says: 'It is done.' };
  locks: readonly LockRow[] = [];
  runs: readonly RunRow[] = [];
  run: RunDetails | undefined;
  deadLetters: readonly DeadLetterRow[] = [];
  /** Makes requests fail. */
  refuse: number | undefined;
  /** Receives actions without responding. */
  isUnresponsive = false;
  private readonly requests: string[] = [];
  private readonly listeners = new Set<ServerResponse>();
  private readonly server = createServer((request, response) => void this.serve(request, response));

  private constructor(
    private readonly folder: string,
    private state: ConsoleState,
  ) {}

  /** @param folder where the page was built */
  static async open(folder: string, state: ConsoleState): Promise<StubServer> {
    const stub = new StubServer(folder, state);
    stub.server.listen(0, '127.0.0.1');
    await once(stub.server, 'listening');
    return stub;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}/interlock/`;
  }

  /** Counts the matching requests. */
  requestCount(route: string): number {
    return this.requests.filter((one) => one === route).length;
  }

  /** How many pages are connected. */
  get viewerCount(): number {
    return this.listeners.size;
  }

  show(state: ConsoleState): void {
    this.state = state;
    for (const listener of this.listeners) listener.write(`data: ${JSON.stringify(state)}\n\n`);
  }

  /** Simulates a server restart. */
  hangUp(): void {
    for (const listener of this.listeners) listener.destroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.server.close();
    this.server.closeAllConnections();
    await once(this.server, 'close');
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? '', this.url);
    const route = pathname.replace('/interlock/', '');
    this.requests.push(route);
    response.setHeader('content-security-policy', POLICY);
    if (this.refuse !== undefined) response.writeHead(this.refuse).end();
    else if (route === 'state') json(response, this.state);
    else if (route === 'run') json(response, this.run);
    else if (route === 'dead-letters') json(response, { rows: this.deadLetters });
    else if (route === 'csrf') json(response, {});
    else if (route === 'events') this.listen(response);
    else if (route === 'locks') json(response, this.pageOf(searchParams));
    else if (route === 'runs')
      json(
        response,
        this.runs.filter(({ job }) => job === searchParams.get('job')),
      );
    else if (route === 'act' && request.method === 'POST') {
      const action = JSON.parse(await text(request)) as ConsoleAction;
      this.actions.push({ action, header: request.headers['x-interlock-console'] });
      if (this.isUnresponsive) response.destroy();
      else json(response, this.answer);
    } else await this.sendFile(response, route || 'index.html');
  }

  private listen(response: ServerResponse): void {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write(`data: ${JSON.stringify(this.state)}\n\n`);
    this.listeners.add(response);
    response.on('close', () => this.listeners.delete(response));
  }

  private pageOf(query: URLSearchParams): LockPage {
    const after = query.get('after') ?? '';
    const [start = ''] = (query.get('pattern') ?? '').split('*');
    const found = this.locks.filter(({ key }) => key.startsWith(start));
    const rest = found.filter(({ key }) => key > after);
    const rows = rest.slice(0, PAGE_LENGTH);
    const next = rows.length < rest.length ? rows.at(-1)?.key : undefined;
    return { rows, count: found.length, ...(next !== undefined && { next }) };
  }

  private async sendFile(response: ServerResponse, name: string): Promise<void> {
    const type = TYPES[name.split('.').at(-1) ?? ''];
    const content = type && (await readFile(join(this.folder, name)).catch(() => undefined));
    if (content) response.writeHead(200, { 'content-type': type }).end(content);
    else response.writeHead(404).end();
  }
}

function json(response: ServerResponse, content: unknown): void {
  response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(content));
}
