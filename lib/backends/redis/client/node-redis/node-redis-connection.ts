/** The part of the ioredis interface that all node-redis connections implement alike. */
import { EventEmitter, setMaxListeners } from 'node:events';
import { messageOf, NotSent } from '../../redis-error.js';
import type { KnownOptions, RedisNode } from '../redis-client.js';
import type { DuplicateOptions } from './duplicate-options.js';
import type { NodeRedisSingle, OnMessage, SendOptions } from './node-redis-client.js';

/** The driver's error for the commands in flight when a client is destroyed. It does not name the cause. */
const DESTROYED = 'Disconnects client';

/**
 * Stands for the socket, which node-redis hides. Its identity tells callers that the connection was replaced, and its
 * counters, which count characters sent and replies received, reveal a stall.
 */
export class SocketState implements NonNullable<RedisNode['stream']> {
  bytesRead = 0;
  bytesWritten = 0;
  writable = true;
  /** The commands that await a reply. */
  pending = 0;
  readonly remoteAddress: string | undefined;
  readonly remotePort: number | undefined;
  readonly sendOptions: SendOptions;
  /** Why the socket was closed, if known. */
  failure: Error | undefined;
  /** Set from a stall until the next reply. */
  stall: Error | undefined;
  private readonly unsentCommands = new AbortController();

  /** @param closeSocket undefined for a user-supplied client, whose socket only the application may close */
  constructor(
    client: NodeRedisSingle | undefined,
    private readonly closeSocket?: (error: Error) => void,
  ) {
    this.remoteAddress = client?.options?.socket?.host;
    this.remotePort = client?.options?.socket?.port;
    // Each pending command adds a listener.
    setMaxListeners(0, this.unsentCommands.signal);
    this.sendOptions = sendOptions(this.unsentCommands.signal);
  }

  /** The driver batches its own writes. */
  cork(): void {}

  uncork(): void {}

  /**
   * Gives up on a stalled socket. If it cannot be closed, nothing more is sent over it: the client's `socketTimeout`
   * measures idle time, so each retry would restart it.
   */
  destroy(error: Error): void {
    this.stall = error;
    this.closeSocket?.(error);
  }

  /** Cancels unwritten commands, which the client would send after reconnecting. */
  close(failure?: Error): void {
    this.writable = false;
    this.failure = failure;
    this.unsentCommands.abort();
  }
}

/** Never sends a command late: those still unwritten at a disconnect are cancelled. */
export abstract class NodeRedisConnection extends EventEmitter implements RedisNode {
  readonly isCluster = false;
  /** Required by {@link RedisNode}, but specific to ioredis. */
  declare readonly sendCommand: never;
  readonly condition: { readonly select: number };
  stream = new SocketState(undefined);
  /** Undefined while there is no server. */
  protected client: NodeRedisSingle | undefined;

  private readonly onMessage: OnMessage = (message, channel) => {
    this.stream.bytesRead++;
    this.emit('messageBuffer', channel, message);
    if (this.listenerCount('message') > 0) this.emit('message', channel.toString(), message.toString());
  };

  constructor(readonly options: KnownOptions) {
    super();
    this.condition = { select: options.db ?? 0 };
  }

  /** As in ioredis. */
  get commandQueue(): { readonly length: number } {
    return { length: this.stream.pending };
  }

  abstract get status(): string;
  abstract connect(): Promise<void>;
  abstract disconnect(reconnect?: boolean): void;
  abstract duplicate(settings?: DuplicateOptions): NodeRedisConnection;

  call(...command: string[]): Promise<unknown> {
    return this.send(command, (client, { sendOptions }) => client.sendCommand(command, sendOptions));
  }

  evalsha(sha: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.call(...scriptCommand('EVALSHA', sha, keyCount, args, this.options));
  }

  eval(source: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.call(...scriptCommand('EVAL', source, keyCount, args, this.options));
  }

  script(subcommand: 'LOAD', source: string): Promise<unknown> {
    return this.call('SCRIPT', subcommand, source);
  }

  async info(): Promise<string> {
    return String(await this.call('INFO'));
  }

  scan(...args: string[]): Promise<[string, string[]]> {
    return this.call('SCAN', ...args) as Promise<[string, string[]]>;
  }

  subscribe(channel: string): Promise<unknown> {
    return this.send([channel], (client) => client.subscribe(channel, this.onMessage, true));
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.send([channel], (client) => client.unsubscribe(channel, this.onMessage, true));
  }

  /** Emitting without a listener would throw. */
  protected emitError(error: unknown): void {
    if (this.listenerCount('error') > 0) this.emit('error', error);
  }

  private async send(
    words: readonly string[],
    write: (client: NodeRedisSingle, stream: SocketState) => Promise<unknown>,
  ): Promise<unknown> {
    const { client, stream } = this;
    // The client would queue the command, and send it over another socket.
    if (!client || !stream.writable) throw new NotSent(this.status);
    if (stream.stall) throw new NotSent(stream.stall.message);
    for (const word of words) stream.bytesWritten += word.length;
    stream.pending++;
    try {
      return await write(client, stream);
    } catch (error) {
      throw stream.failure && messageOf(error) === DESTROYED ? stream.failure : error;
    } finally {
      stream.pending--;
      stream.bytesRead++;
      stream.stall = undefined;
    }
  }
}

/** Applies `keyPrefix`, which node-redis does not do for raw commands. The first key, if any, is at index 3. */
export function scriptCommand(
  verb: 'EVAL' | 'EVALSHA',
  script: string,
  keyCount: number,
  args: readonly string[],
  { keyPrefix }: KnownOptions,
): string[] {
  const texts = keyPrefix ? args.map((text, index) => (index < keyCount ? keyPrefix + text : text)) : args;
  return [verb, script, String(keyCount), ...texts];
}

/** Disables the application's type mapping and timeouts. */
export function sendOptions(abortSignal: AbortSignal): SendOptions {
  return { typeMapping: {}, timeout: undefined, asap: false, rejectInFlight: false, abortSignal };
}
