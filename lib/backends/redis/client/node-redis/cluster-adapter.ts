/** Adapts a user-supplied node-redis cluster client to the ioredis `Cluster` interface. */
import { EventEmitter } from 'node:events';
import { realDelay } from '../../../../common/async/native-scheduling.js';
import type { Clock } from '../../../../common/time/clock.js';
import { setResponseTimer, within } from '../../../../common/time/timeouts.js';
import { messageOf, NotSent } from '../../redis-error.js';
import { slotOf } from '../../servers/slots.js';
import type { KnownOptions, RedisCluster, ServerAddress } from '../redis-client.js';
import type {
  NodeRedisCluster,
  NodeRedisClusterOptions,
  NodeRedisMember,
  NodeRedisSingle,
} from './node-redis-client.js';
import { knownOptionsOf } from './duplicate-options.js';
import { NodeRedisAdapter } from './node-redis-adapter.js';
import { scriptCommand, sendOptions, type NodeRedisConnection } from './node-redis-connection.js';
import { optionsOf, slotMapOf } from '../driver-internals.js';

const PROBE_TIMEOUT_MS = 500;
const CONNECT_POLL_MS = 10;
const MAX_REDIRECTIONS = 8;
const RETRY_DELAY_MS = 50;
/** How long a redirected command waits for the connection to its new node. */
export const REDIRECTION_TIMEOUT_MS = 1_000;
/** After these errors the server has not executed the command, so it is safe to send it again. */
const REDIRECTION = /^(?:MOVED|ASK|TRYAGAIN) /;

/** An entry of `CLUSTER SLOTS`, without its replicas. */
type SlotRange = readonly [from: number, to: number, primary: readonly [host: string | null, port: number]];

/**
 * Sends each command directly to its node, and through the cluster client only after a redirection: that client would
 * queue commands for an unreachable node until it returns.
 */
export class NodeRedisClusterAdapter extends EventEmitter implements RedisCluster {
  readonly isCluster = true;
  readonly options: KnownOptions;
  /** For messages. */
  readonly startupNodes: readonly unknown[];
  private wasOpen: boolean;
  private isDetached = false;
  private readonly adapters = new Map<NodeRedisSingle, NodeRedisAdapter>();
  private slotCache: { of?: unknown; addresses: readonly (readonly string[])[] } = { addresses: [] };
  private readonly onError = (error: Error): void => {
    if (this.listenerCount('error') > 0) this.emit('error', error);
  };

  constructor(
    private readonly client: NodeRedisCluster,
    private readonly clock: Clock,
  ) {
    super();
    const {
      rootNodes = [],
      defaults,
      nodeAddressMap,
      keyPrefix = '',
    } = optionsOf(client) as NodeRedisClusterOptions;
    this.startupNodes = rootNodes.map(({ url, socket }) => url ?? socket);
    this.options = { keyPrefix, natMap: nodeAddressMap, redisOptions: knownOptionsOf(defaults) };
    this.wasOpen = client.isOpen;
    client.on('error', this.onError);
    if (this.status === 'connecting') void this.emitWhenReady();
  }

  get status(): string {
    const { client } = this;
    if (client.isOpen) return client.masters.length > 0 ? 'ready' : 'connecting';
    return this.wasOpen ? 'end' : 'wait';
  }

  get slots(): readonly (readonly string[])[] {
    const { slots } = this.client;
    // Each topology refresh replaces the array.
    if (this.slotCache.of !== slots) {
      const known = new Map<NodeRedisMember, readonly string[]>();
      const addresses = Array.from(slots, (shard) => {
        if (!shard) return [];
        const { master } = shard;
        return known.getOrInsertComputed(master, () => [formatAddress(master)]);
      });
      this.slotCache = { of: slots, addresses };
    }
    return this.slotCache.addresses;
  }

  async connect(): Promise<void> {
    await this.client.connect();
    this.wasOpen = true;
    await this.connectPrimaries();
  }

  /** A user-supplied client stays open. */
  disconnect(): void {}

  detach(): void {
    this.isDetached = true;
    this.client.off('error', this.onError);
    for (const adapter of this.adapters.values()) adapter.detach();
    this.adapters.clear();
  }

  nodes(role: 'all' | 'master' | 'slave' = 'all'): NodeRedisAdapter[] {
    const { masters, replicas } = this.client;
    const members = [...(role === 'slave' ? [] : masters), ...(role === 'master' ? [] : replicas)];
    return members.flatMap((member) => this.adapterFor(member) ?? []);
  }

  refreshSlotsCache(): void {
    void this.refresh();
  }

  evalsha(sha: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.send(scriptCommand('EVALSHA', sha, keyCount, args, this.options));
  }

  eval(source: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.send(scriptCommand('EVAL', source, keyCount, args, this.options));
  }

  private send(command: readonly string[]): Promise<unknown> {
    const key = command[3] ?? '';
    const member = this.client.slots[slotOf(key)]?.master;
    const adapter = member && this.adapterFor(member);
    if (adapter?.status !== 'ready')
      return Promise.reject(new NotSent(adapter?.status ?? 'no server for the slot'));
    return adapter.call(...command).catch((error: unknown) => this.redirect(key, command, error));
  }

  private async redirect(key: string, command: readonly string[], refusal: unknown): Promise<unknown> {
    let latest = refusal;
    for (let tries = 0; tries < MAX_REDIRECTIONS && REDIRECTION.test(messageOf(latest)); tries++) {
      if (tries > 0 || messageOf(latest).startsWith('TRYAGAIN')) await realDelay(RETRY_DELAY_MS);
      // The client would otherwise queue the command indefinitely.
      const timeout = new AbortController();
      const timer = setResponseTimer(this.clock, () => timeout.abort(), REDIRECTION_TIMEOUT_MS, true);
      try {
        return await this.client.sendCommand(key, false, command, sendOptions(timeout.signal));
      } catch (error) {
        latest = error;
      } finally {
        timer.clear();
      }
    }
    throw latest;
  }

  private adapterFor(member: NodeRedisMember): NodeRedisAdapter | undefined {
    const { client, host, port } = member;
    // A refresh in flight must not attach listeners again.
    if (!client || this.isDetached) return undefined;
    let adapter = this.adapters.get(client);
    if (!adapter) {
      adapter = new NodeRedisAdapter(client, this.clock, { ...knownOptionsOf(client.options), host, port });
      this.adapters.set(client, adapter);
      // As in ioredis, a new connection is a new node, so that subscribers resubscribe.
      adapter.once('close', () => {
        if (!this.adapters.delete(client)) return;
        adapter?.detach();
        if (member.client === client && client.isOpen) this.adapterFor(member);
      });
      this.emit('+node', adapter);
    }
    return adapter;
  }

  /** Polls a client that the application is connecting, because not all versions emit an event. */
  private async emitWhenReady(): Promise<void> {
    while (!this.isDetached && this.status === 'connecting') await realDelay(CONNECT_POLL_MS);
    if (this.isDetached || this.status !== 'ready') return;
    await this.connectPrimaries().catch(() => undefined);
    this.emit('ready');
  }

  private async refresh(): Promise<void> {
    const { client } = this;
    const informed = await this.findUpToDateNode();
    // The next refresh retries after a failure.
    if (informed)
      await slotMapOf(client)
        ?.rediscover(informed)
        .catch(() => undefined);
    await this.connectPrimaries().catch(() => undefined);
    const current = new Set([...client.masters, ...client.replicas].map((member) => member.client));
    for (const [gone, adapter] of this.adapters) {
      if (current.has(gone)) continue;
      adapter.detach();
      this.adapters.delete(gone);
    }
    this.emit('refresh');
  }

  /** Finds a node whose slot map lists only live primaries. Rediscovery would wait forever for a dead one. */
  private async findUpToDateNode(): Promise<NodeRedisSingle | undefined> {
    for (const { client } of this.client.masters) {
      const adapter = client?.isReady && this.adapters.get(client);
      if (adapter && (await withProbeTimeout(this.clock, this.reportsOnlyLivePrimaries(adapter))))
        return client;
    }
    return undefined;
  }

  private async reportsOnlyLivePrimaries(adapter: NodeRedisAdapter): Promise<boolean> {
    // Reported addresses cannot be probed behind address translation.
    if (this.options.natMap) return true;
    const primaries = primariesIn(await adapter.call('CLUSTER', 'SLOTS'), adapter.options.host ?? '');
    const ready = new Set(this.client.masters.filter(({ client }) => client?.isReady).map(formatAddress));
    const probes = primaries
      .filter((address) => !ready.has(formatAddress(address)))
      .map((address) => isReachable(adapter.duplicate(address), this.clock));
    return (await Promise.all(probes)).every(Boolean);
  }

  /** Locks use every primary, even with `minimizeConnections`. */
  private async connectPrimaries(): Promise<void> {
    const { client } = this;
    const missing = client.masters.filter((member) => !member.client);
    await Promise.all(missing.map(async (member) => client.nodeClient(member)));
  }
}

/**
 * Returns each primary in a reply to `CLUSTER SLOTS` once.
 *
 * @param askedHost the host of the responding node, which stands in where the cluster reports none
 */
function primariesIn(reply: unknown, askedHost: string): ServerAddress[] {
  const ranges = reply as readonly SlotRange[];
  const primaries = ranges.map(([, , [host, port]]) => ({ host: host || askedHost, port }));
  return [...new Map(primaries.map((address) => [formatAddress(address), address])).values()];
}

function formatAddress({ host, port }: ServerAddress): string {
  return `${host}:${port}`;
}

async function isReachable(probe: NodeRedisConnection, clock: Clock): Promise<boolean> {
  const connected = await withProbeTimeout(
    clock,
    probe.connect().then(() => true),
  );
  probe.disconnect();
  return connected;
}

/** Resolves to false on failure or timeout. */
function withProbeTimeout(clock: Clock, work: Promise<boolean>): Promise<boolean> {
  return within(clock, PROBE_TIMEOUT_MS, work).catch(() => false);
}
