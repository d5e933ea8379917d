import { EventEmitter, setMaxListeners } from 'node:events';
import type { KnownOptions, RedisNode } from '../redis-client.js';
import type {
  NodeRedisOptions,
  NodeRedisSingle,
  NodeRedisSocket,
  OnMessage,
  SendOptions,
} from './node-redis-client.js';

/** What can be asked of a further connection, in the words of ioredis. */
export interface LineSettings {
  readonly host?: string;
  readonly port?: number;
  readonly username?: string | null;
  readonly password?: string | null;
  readonly tls?: unknown;
  readonly db?: number;
  readonly connectTimeout?: number;
  readonly retryStrategy?: ((attempt: number) => number) | null;
}

/** What an application may have set for its connection, and ours to the same server has no use for. */
const PLAIN = {
  url: undefined,
  clientSideCache: undefined,
  emitInvalidate: false,
  pingInterval: undefined,
  readonly: false,
  maintNotifications: 'disabled',
  commandOptions: undefined,
} as const;

/** A connection of node-redis, in the shape that a connection of ioredis has by itself. */
export class NodeRedisLine extends EventEmitter implements RedisNode {
  readonly isCluster = false;
  /** Not as ioredis has it, for commands in a form of ours. */
  declare readonly sendCommand: never;
  readonly condition: { readonly select: number };
  /** Until there is one, or while another one is looked for, nothing. */
  protected client: NodeRedisSingle | undefined;
  private isReached = false;
  private hasEnded = false;
  protected wasOpen = false;
  private how: SendOptions;
  private withdrawal = new AbortController();

  private readonly onConnect = (): void => {
    this.isReached = true;
  };
  private readonly onReady = (): void => {
    this.wasOpen = true;
    this.hasEnded = false;
    this.emit('ready');
  };
  private readonly onError = (error: Error): void => {
    // without a listener it would be thrown, and whoever handed the client in has one of his own
    if (this.listenerCount('error') > 0) this.emit('error', error);
    if (!this.client?.isReady) this.onLoss();
  };
  private readonly onEnd = (): void => {
    this.hasEnded = true;
    this.onLoss();
    this.emit('end');
  };
  private readonly onMessage: OnMessage = (message, channel) => {
    this.emit('messageBuffer', channel, message);
    if (this.listenerCount('message') > 0) this.emit('message', channel.toString(), message.toString());
  };

  constructor(
    client: NodeRedisSingle | undefined,
    readonly options: KnownOptions = knownOptionsOf(client?.options),
  ) {
    super();
    this.how = this.newHow();
    this.condition = { select: client?.options?.database ?? 0 };
    if (client) this.listenTo(client);
  }

  get status(): string {
    const { client } = this;
    if (!client) return 'connecting';
    if (client.isOpen) return client.isReady ? 'ready' : this.isReached ? 'connect' : 'connecting';
    // one that is being closed still waits for its last answers
    if (this.hasEnded || client.isReady) return 'end';
    return this.wasOpen ? 'its reconnectStrategy stopped reconnecting' : 'wait';
  }

  async connect(): Promise<void> {
    const { client } = this;
    if (!client) throw new Error('there is no server to connect to');
    await new Promise<void>((resolve, reject) => {
      const lose = (): void => reject(new Error('the connection was closed'));
      this.once('close', lose);
      // it goes on trying after the first failure, and so does whoever waits for it
      client.connect().then(() => {
        this.off('close', lose);
        resolve();
      }, reject);
    });
  }

  /** Only for connections of our own. */
  disconnect(reconnect = false): void {
    const { client } = this;
    if (client?.isOpen) client.destroy();
    else this.onEnd();
    if (reconnect) client?.connect().catch(() => undefined);
  }

  /** Takes our listeners from a client that was handed in. */
  letGo(): void {
    const { client } = this;
    if (!client) return;
    client.off('connect', this.onConnect);
    client.off('ready', this.onReady);
    client.off('error', this.onError);
    client.off('end', this.onEnd);
  }

  duplicate(settings: LineSettings = {}): NodeRedisLine {
    return new NodeRedisLine(this.anotherClient(settings));
  }

  call(...command: string[]): Promise<unknown> {
    const { client } = this;
    return client
      ? client.sendCommand(command, this.how)
      : Promise.reject(new Error('there is no server to send it to'));
  }

  evalsha(sha: string, keyCount: number, ...given: string[]): Promise<unknown> {
    return this.call('EVALSHA', sha, String(keyCount), ...this.prefixed(keyCount, given));
  }

  eval(source: string, keyCount: number, ...given: string[]): Promise<unknown> {
    return this.call('EVAL', source, String(keyCount), ...this.prefixed(keyCount, given));
  }

  script(subcommand: 'LOAD', source: string): Promise<unknown> {
    return this.call('SCRIPT', subcommand, source);
  }

  async info(): Promise<string> {
    return String(await this.call('INFO'));
  }

  scan(...given: string[]): Promise<[string, string[]]> {
    return this.call('SCAN', ...given) as Promise<[string, string[]]>;
  }

  async subscribe(channel: string): Promise<void> {
    await this.client?.subscribe(channel, this.onMessage, true);
  }

  async unsubscribe(channel: string): Promise<void> {
    await this.client?.unsubscribe(channel, this.onMessage, true);
  }

  /** To the server of this one, or as the settings say. */
  protected anotherClient(settings: LineSettings): NodeRedisSingle {
    if (!this.client) throw new Error('there is no server to connect to');
    const { options = {} } = this.client;
    const { db = options.database } = settings;
    return this.client.duplicate({
      ...PLAIN,
      ...('password' in settings && credentialsOf(settings)),
      database: db,
      socket: socketOf(options.socket, settings),
    });
  }

  protected listenTo(client: NodeRedisSingle): void {
    this.client = client;
    this.wasOpen = client.isOpen;
    client.on('connect', this.onConnect);
    client.on('ready', this.onReady);
    client.on('error', this.onError);
    client.on('end', this.onEnd);
  }

  /** The client would send when it is connected again what it has not written yet. */
  private onLoss(): void {
    this.isReached = false;
    this.withdrawal.abort();
    this.how = this.newHow();
    this.emit('close');
  }

  private newHow(): SendOptions {
    this.withdrawal = new AbortController();
    // one for each command that is on its way
    setMaxListeners(0, this.withdrawal.signal);
    return sendOptions(this.withdrawal.signal);
  }

  /** The client puts a prefix before the keys of its own methods alone. */
  private prefixed(keyCount: number, given: readonly string[]): readonly string[] {
    const { keyPrefix } = this.options;
    return keyPrefix ? given.map((text, nth) => (nth < keyCount ? keyPrefix + text : text)) : given;
  }
}

/** Replies as they are, and no limits but those of whoever asks. */
export function sendOptions(abortSignal: AbortSignal): SendOptions {
  return { typeMapping: {}, timeout: undefined, asap: false, rejectInFlight: false, abortSignal };
}

/** The same in the words of ioredis. What was written when a connection broke is not sent again. */
export function knownOptionsOf({ socket, keyPrefix }: NodeRedisOptions = {}): KnownOptions {
  const { host, port, path, tls } = socket ?? {};
  return {
    autoResendUnfulfilledCommands: false,
    ...(host !== undefined && { host }),
    ...(port !== undefined && { port }),
    ...(path !== undefined && { path }),
    ...(tls && { tls }),
    ...(keyPrefix !== undefined && { keyPrefix }),
  };
}

function credentialsOf({ username, password }: LineSettings): object {
  return {
    username: username ?? undefined,
    password: password ?? undefined,
    credentialsProvider: undefined,
  };
}

function socketOf(given: NodeRedisSocket = {}, settings: LineSettings): object {
  const { host, port, tls, connectTimeout, retryStrategy } = settings;
  const { path, ...others } = given;
  const tlsOptions = typeof tls === 'object' ? tls : {};
  return {
    ...others,
    ...(host === undefined ? path !== undefined && { path } : { host, port }),
    ...('tls' in settings && { ...tlsOptions, tls: Boolean(tls) }),
    ...(connectTimeout !== undefined && { connectTimeout }),
    reconnectStrategy: retryStrategy ? (retries: number) => retryStrategy(retries + 1) : false,
  };
}
