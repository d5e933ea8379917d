/** A node-redis connection that this library opens, reconnects and closes. */
import type { Clock, Timer } from '../../../../common/time/clock.js';
import { noResponse, setResponseTimer } from '../../../../common/time/timeouts.js';
import type { KnownOptions, ServerAddress } from '../redis-client.js';
import { duplicateOptions, knownOptionsOf, type DuplicateOptions } from './duplicate-options.js';
import type { NodeRedisOptions, NodeRedisSingle } from './node-redis-client.js';
import { NodeRedisConnection, SocketState } from './node-redis-connection.js';

/** The source of new driver clients. */
export interface ClientFactory {
  /** Its duplicates share its command classes, which `createClient` would build again for each address. */
  readonly template: Pick<NodeRedisSingle, 'duplicate'>;
  readonly clock: Clock;
}

/** Chooses the server of each connection attempt. */
export interface Route {
  /** The address that was located last. */
  readonly current: ServerAddress | undefined;
  /** @param signal aborts when the attempt is given up */
  locate(signal: AbortSignal): Promise<ServerAddress>;
  /** Called after the handshake. A rejection fails the attempt. */
  verify(connection: NodeRedisConnection): Promise<void>;
}

export interface ConnectionPlan {
  readonly options: NodeRedisOptions;
  /** Default: derived from `options`. */
  readonly knownOptions?: KnownOptions;
  /** Default: the address in `options`. */
  readonly route?: Route | undefined;
  /** Returns the delay before a reconnect. Without it, the first failure ends the connection. */
  readonly retryStrategy?: ((attempt: number) => number) | null | undefined;
}

/** That of the driver. */
const DEFAULT_CONNECT_TIMEOUT_MS = 5_000;

type Status = 'wait' | 'connecting' | 'connect' | 'ready' | 'reconnecting' | 'end';

/**
 * Uses a new driver client for each attempt, and never the driver's own reconnect loop. That loop cannot be stopped
 * reliably: `destroy()` does not reach a socket that is still connecting, which version 5 then keeps open, and a
 * `connect()` after it can leave two loops running.
 *
 * The statuses and events are those of ioredis; `connect` is the handshake.
 */
export class OwnedConnection extends NodeRedisConnection {
  private state: Status = 'wait';
  /** Aborting it closes the current socket in any state. Undefined between attempts. */
  private attempt: AbortController | undefined;
  private readiness: Promise<void> | undefined;
  private failures = 0;
  private retryTimer: Timer | undefined;

  constructor(
    private readonly factory: ClientFactory,
    private readonly plan: ConnectionPlan,
  ) {
    super(plan.knownOptions ?? knownOptionsOf(plan.options));
  }

  get status(): Status {
    return this.state;
  }

  /** Settles with the first attempt. After a failure, a connection with a `retryStrategy` keeps trying. */
  connect(): Promise<void> {
    const ready = this.nextReady();
    void this.open();
    return ready;
  }

  /** Resolves on the next 'ready' event, or rejects if the connection closes first. */
  nextReady(): Promise<void> {
    return (this.readiness ??= new Promise((resolve, reject) => {
      const onReady = (): void => {
        this.readiness = undefined;
        this.off('close', onClose);
        resolve();
      };
      const onClose = (failure?: Error): void => {
        this.readiness = undefined;
        this.off('ready', onReady);
        reject(failure ?? new Error('the connection was closed'));
      };
      this.once('ready', onReady);
      this.once('close', onClose);
    }));
  }

  disconnect(reconnect = false): void {
    if (this.state !== 'end') this.close(reconnect);
  }

  /** Follows this connection from server to server, unless the settings name one. */
  duplicate(settings: DuplicateOptions = {}): OwnedConnection {
    const { options, route } = this.plan;
    return duplicateOf(this.factory, options, settings, route && (() => route.current));
  }

  private async open(): Promise<void> {
    const attempt = new AbortController();
    const { signal } = attempt;
    const { options, route } = this.plan;
    const fail = (error: unknown): void => {
      if (!signal.aborted) this.close(true, error as Error);
    };
    this.attempt = attempt;
    this.state = 'connecting';
    let timer: Timer | undefined;
    signal.addEventListener('abort', () => timer?.clear());
    try {
      const address = route && (await route.locate(signal));
      if (signal.aborted) return;
      const socket = { ...options.socket, ...address, connectTimeout: 0, reconnectStrategy: false, signal };
      const client = this.factory.template.duplicate({ ...options, socket });
      this.client = client;
      this.stream = new SocketState(client, fail);
      client.on('error', fail);
      const limitMs = options.socket?.connectTimeout ?? DEFAULT_CONNECT_TIMEOUT_MS;
      // The driver's own timer would count a stall of this process.
      if (limitMs > 0)
        timer = setResponseTimer(this.factory.clock, () => fail(noResponse(limitMs)), limitMs, true);
      client.on('connect', () => {
        timer?.clear();
        if (!signal.aborted) this.state = 'connect';
      });
      await client.connect();
      if (route && !signal.aborted) await route.verify(this);
    } catch (error) {
      fail(error);
    }
    if (signal.aborted) return;
    this.failures = 0;
    this.state = 'ready';
    this.emit('ready');
  }

  private close(mayRetry: boolean, failure?: Error): void {
    const { attempt, client } = this;
    this.attempt = this.client = undefined;
    this.retryTimer?.clear();
    this.stream.close(failure);
    const delayMs = mayRetry ? this.plan.retryStrategy?.(++this.failures) : undefined;
    this.state = delayMs === undefined ? 'end' : 'reconnecting';
    if (delayMs !== undefined) this.retryTimer = this.factory.clock.setTimer(() => void this.open(), delayMs);
    attempt?.abort();
    destroy(client);
    if (failure) this.emitError(failure);
    this.emit('close', failure);
    if (delayMs === undefined) this.emit('end');
  }
}

/**
 * Creates another connection like the one with `options`.
 *
 * @param leader returns the address of a connection that moves between servers, for the duplicate to follow
 */
export function duplicateOf(
  factory: ClientFactory,
  options: NodeRedisOptions,
  settings: DuplicateOptions,
  leader?: () => ServerAddress | undefined,
): OwnedConnection {
  return new OwnedConnection(factory, {
    options: duplicateOptions(options, settings),
    retryStrategy: settings.retryStrategy,
    route: leader && settings.host === undefined ? new FollowerRoute(leader) : undefined,
  });
}

class FollowerRoute implements Route {
  constructor(private readonly leader: () => ServerAddress | undefined) {}

  get current(): ServerAddress | undefined {
    return this.leader();
  }

  async locate(): Promise<ServerAddress> {
    const { current } = this;
    if (!current) throw new Error('the primary is not known');
    return current;
  }

  async verify({ stream }: NodeRedisConnection): Promise<void> {
    const { host, port } = await this.locate();
    if (host !== stream.remoteAddress || port !== stream.remotePort)
      throw new Error('the primary changed while connecting');
  }
}

function destroy(client: NodeRedisSingle | undefined): void {
  try {
    client?.destroy();
  } catch {
    // Version 5 throws if the client has already given up.
  }
}
