/** A duplicate of a user-supplied node-redis client, which this library opens, reconnects and closes. */
import type { Clock, Timer } from '../../../../common/time/clock.js';
import { noResponse, setResponseTimer } from '../../../../common/time/timeouts.js';
import type { ServerAddress } from '../redis-client.js';
import { duplicateOptions, knownOptionsOf, type DuplicateOptions } from './duplicate-options.js';
import type { NodeRedisOptions, NodeRedisSingle } from './node-redis-client.js';
import { NodeRedisConnection, SocketState } from './node-redis-connection.js';

/** The connection to duplicate. */
export interface Original {
  /** Its duplicates share its command classes, which `createClient` would build again for each address. */
  readonly template: Pick<NodeRedisSingle, 'duplicate'>;
  readonly options: NodeRedisOptions;
  readonly clock: Clock;
  /** Returns the current address of a connection that moves between servers, for the duplicate to follow. */
  readonly primary?: (() => ServerAddress | undefined) | undefined;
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
  private failures = 0;
  private retryTimer: Timer | undefined;
  /** The original with the overrides applied. */
  private readonly target: Original;
  /** Returns the delay before a reconnect. Without it, the first failure ends the connection. */
  private readonly retryStrategy: DuplicateOptions['retryStrategy'];

  /** Follows the original from server to server, unless the settings name one. */
  constructor(original: Original, settings: DuplicateOptions) {
    const options = duplicateOptions(original.options, settings);
    super(knownOptionsOf(options));
    const primary = settings.host === undefined ? original.primary : undefined;
    this.target = { ...original, options, primary };
    this.retryStrategy = settings.retryStrategy;
  }

  get status(): Status {
    return this.state;
  }

  /** Settles with the first attempt. After a failure, a connection with a `retryStrategy` keeps trying. */
  connect(): Promise<void> {
    return new Promise((resolve, reject) => {
      const onReady = (): void => {
        this.off('close', onClose);
        resolve();
      };
      const onClose = (failure?: Error): void => {
        this.off('ready', onReady);
        reject(failure ?? new Error('the connection was closed'));
      };
      this.once('ready', onReady);
      this.once('close', onClose);
      void this.open();
    });
  }

  disconnect(reconnect = false): void {
    if (this.state !== 'end') this.close(reconnect);
  }

  duplicate(settings: DuplicateOptions = {}): OwnedConnection {
    return new OwnedConnection(this.target, settings);
  }

  private async open(): Promise<void> {
    const attempt = new AbortController();
    const { signal } = attempt;
    const { template, options, clock, primary } = this.target;
    const fail = (error: unknown): void => {
      if (!signal.aborted) this.close(true, error as Error);
    };
    this.attempt = attempt;
    this.state = 'connecting';
    let timer: Timer | undefined;
    signal.addEventListener('abort', () => timer?.clear());
    try {
      const address = primary?.();
      if (primary && !address) throw new Error('the primary is not known');
      const socket = { ...options.socket, ...address, connectTimeout: 0, reconnectStrategy: false, signal };
      const client = template.duplicate({ ...options, socket });
      this.client = client;
      this.stream = new SocketState(client, fail);
      client.on('error', fail);
      const limitMs = options.socket?.connectTimeout ?? DEFAULT_CONNECT_TIMEOUT_MS;
      // The driver's own timer would count a stall of this process.
      if (limitMs > 0) timer = setResponseTimer(clock, () => fail(noResponse(limitMs)), limitMs, true);
      client.on('connect', () => {
        timer?.clear();
        if (!signal.aborted) this.state = 'connect';
      });
      await client.connect();
      const current = primary?.();
      if (current?.host !== address?.host || current?.port !== address?.port)
        throw new Error('the primary changed while connecting');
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
    const delayMs = mayRetry ? this.retryStrategy?.(++this.failures) : undefined;
    this.state = delayMs === undefined ? 'end' : 'reconnecting';
    if (delayMs !== undefined) this.retryTimer = this.target.clock.setTimer(() => void this.open(), delayMs);
    attempt?.abort();
    destroy(client);
    if (failure) this.emitError(failure);
    this.emit('close', failure);
    if (delayMs === undefined) this.emit('end');
  }
}

function destroy(client: NodeRedisSingle | undefined): void {
  try {
    client?.destroy();
  } catch {
    // Version 5 throws if the client has already given up.
  }
}
