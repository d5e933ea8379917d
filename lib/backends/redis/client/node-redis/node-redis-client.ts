/**
 * A `redis` (node-redis) client, version 5.1 or newer, from `createClient`, `createCluster` or
 * `createSentinel`. Declared structurally so that these types do not depend on `redis`.
 */
export interface NodeRedisClient {
  readonly isOpen: boolean;
  connect(): Promise<unknown>;
  withTypeMapping(typeMapping: object): unknown;
}

/** Per-command options that override the application's defaults. */
export interface SendOptions {
  readonly typeMapping: object;
  readonly timeout: undefined;
  readonly asap: false;
  readonly rejectInFlight: false;
  /** Cancels the command unless it has been written. */
  readonly abortSignal: AbortSignal;
}

/** The result of `createClient`: one connection. */
export interface NodeRedisSingle extends NodeRedisClient {
  readonly isReady: boolean;
  readonly options?: NodeRedisOptions;
  destroy(): void;
  duplicate(overrides?: object): NodeRedisSingle;
  sendCommand(args: readonly string[], options: SendOptions): Promise<unknown>;
  subscribe(channel: string, listener: OnMessage, asBuffers: true): Promise<void>;
  unsubscribe(channel: string, listener: OnMessage, asBuffers: true): Promise<void>;
  on(event: string, listener: (error: Error) => void): unknown;
  off(event: string, listener: (error: Error) => void): unknown;
}

export type OnMessage = (message: Buffer, channel: Buffer) => void;

/** A cluster node. With `minimizeConnections` it has no client until first use. */
export interface NodeRedisMember {
  readonly host: string;
  readonly port: number;
  readonly client?: NodeRedisSingle;
}

/** The result of `createCluster`. */
export interface NodeRedisCluster extends NodeRedisClient {
  readonly masters: readonly NodeRedisMember[];
  readonly replicas: readonly NodeRedisMember[];
  readonly slots: readonly ({ readonly master: NodeRedisMember } | undefined)[];
  nodeClient(member: NodeRedisMember): Promise<NodeRedisSingle> | NodeRedisSingle;
  sendCommand(
    firstKey: string,
    isReadonly: false,
    args: readonly string[],
    options: SendOptions,
  ): Promise<unknown>;
  on(event: string, listener: (error: Error) => void): unknown;
  off(event: string, listener: (error: Error) => void): unknown;
}

/** The result of `createSentinel`. */
export interface NodeRedisSentinel extends NodeRedisClient {
  on(event: string, listener: (error: Error) => void): unknown;
  off(event: string, listener: (error: Error) => void): unknown;
}

/** The options of a client that we read. */
export interface NodeRedisOptions {
  readonly socket?: NodeRedisSocket;
  readonly url?: string | undefined;
  readonly username?: string;
  readonly password?: string;
  readonly credentialsProvider?: unknown;
  readonly database?: number;
  readonly keyPrefix?: string;
}

export interface NodeRedisSocket {
  readonly host?: string;
  readonly port?: number;
  readonly path?: string;
  readonly tls?: boolean;
  readonly connectTimeout?: number;
  readonly socketTimeout?: number;
}

export interface NodeRedisClusterOptions {
  readonly rootNodes?: readonly NodeRedisOptions[];
  readonly defaults?: NodeRedisOptions;
  readonly nodeAddressMap?: unknown;
  readonly keyPrefix?: string;
}

export interface NodeRedisSentinelOptions {
  readonly name?: string;
  readonly sentinelRootNodes?: readonly { readonly host: string; readonly port: number }[];
  readonly sentinelClientOptions?: NodeRedisOptions;
  readonly nodeClientOptions?: NodeRedisOptions;
  readonly nodeAddressMap?: unknown;
  readonly keyPrefix?: string;
}

/** Structural check: ioredis clients have no `isOpen`. */
export function isNodeRedisClient(target: unknown): target is NodeRedisClient {
  return (
    typeof target === 'object' &&
    target !== null &&
    'isOpen' in target &&
    'withTypeMapping' in target &&
    !isNodeRedisPool(target)
  );
}

function isNodeRedisPool(target: object): boolean {
  return 'totalClients' in target;
}

export function isNodeRedisCluster(client: NodeRedisClient): client is NodeRedisCluster {
  return 'nodeClient' in client;
}

export function isNodeRedisSentinel(client: NodeRedisClient): client is NodeRedisSentinel {
  return 'acquire' in client;
}
