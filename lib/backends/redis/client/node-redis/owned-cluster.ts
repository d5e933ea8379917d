/** A cluster client made of node-redis connections that this library owns. */
import { EventEmitter } from 'node:events';
import { pause, settledWithin } from '../../../../common/time/timeouts.js';
import { reconnectDelayMs } from '../../../shared/connection/reconnect-delay.js';
import { messageOf, NotSent } from '../../redis-error.js';
import { slotOf } from '../../servers/slots.js';
import type { KnownOptions, RedisCluster, ServerAddress } from '../redis-client.js';
import {
  MAX_REDIRECTIONS,
  parseRedirection,
  parseSlots,
  REDIRECTION_TIMEOUT_MS,
  RETRY_DELAY_MS,
  type SlotRange,
} from './cluster-replies.js';
import { knownOptionsOf } from './duplicate-options.js';
import { distinct, firstAnswer, formatAddress, rotated, temporaryConnection } from './lookup.js';
import type { NodeRedisOptions } from './node-redis-client.js';
import { scriptCommand } from './node-redis-connection.js';
import { duplicateOf, type ClientFactory, type OwnedConnection } from './owned-connection.js';

/** How long the connection to a former primary may take to deliver its outstanding replies. */
const DRAIN_MS = 500;

/**
 * Keeps one connection per primary. It replaces the driver's `createCluster`, whose discovery waits forever for a node
 * that accepts a connection and does not respond, over a socket that `destroy()` does not close.
 */
export class OwnedCluster extends EventEmitter implements RedisCluster {
  readonly isCluster = true;
  readonly options: KnownOptions;
  status: 'wait' | 'connecting' | 'ready' | 'end' = 'wait';
  slots: (readonly string[])[] = [];
  /** By address. */
  private readonly primaries = new Map<string, OwnedConnection>();
  private readonly draining = new Set<OwnedConnection>();
  /** All nodes of the last slot map. A replica can tell of its promotion when no primary is left. */
  private members: readonly ServerAddress[] = [];
  private lookups = 0;
  private isRefreshing = false;
  private readonly closed = new AbortController();

  /** @param nodeOptions for the connection to each node */
  constructor(
    private readonly factory: ClientFactory,
    readonly startupNodes: readonly ServerAddress[],
    private readonly nodeOptions: NodeRedisOptions,
    keyPrefix: string,
  ) {
    super();
    this.options = { keyPrefix, redisOptions: knownOptionsOf(nodeOptions) };
  }

  async connect(): Promise<void> {
    this.status = 'connecting';
    await this.loadSlots();
    await Promise.all(this.nodes().map((node) => node.nextReady()));
    this.closed.signal.throwIfAborted();
    this.status = 'ready';
    this.emit('ready');
  }

  disconnect(): void {
    this.status = 'end';
    this.closed.abort();
    for (const node of [...this.primaries.values(), ...this.draining]) node.disconnect();
    this.emit('end');
  }

  nodes(role: 'all' | 'master' | 'slave' = 'all'): OwnedConnection[] {
    return role === 'slave' ? [] : [...this.primaries.values()];
  }

  refreshSlotsCache(): void {
    if (this.status !== 'ready' || this.isRefreshing) return;
    this.isRefreshing = true;
    void this.loadSlots()
      // The connections report their own errors, and the next refresh retries.
      .catch(() => undefined)
      .then(() => {
        this.isRefreshing = false;
        this.emit('refresh');
      });
  }

  evalsha(sha: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.send(scriptCommand('EVALSHA', sha, keyCount, args, this.options));
  }

  eval(source: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.send(scriptCommand('EVAL', source, keyCount, args, this.options));
  }

  /** Resends only after a redirection, which proves that the command was not executed. */
  private async send(command: readonly string[]): Promise<unknown> {
    const { clock } = this.factory;
    const slot = slotOf(command[3] ?? '');
    let node = this.ownerOf(slot);
    let isAsking = false;
    for (let redirections = 0; ; redirections++) {
      if (node?.status !== 'ready') throw new NotSent(node ? 'reconnecting' : 'no server for the slot');
      try {
        // If it fails, so does the command.
        if (isAsking) node.call('ASKING').catch(() => undefined);
        return await node.call(...command);
      } catch (error) {
        const redirection = parseRedirection(messageOf(error), node.options.host ?? '');
        if (!redirection || redirections === MAX_REDIRECTIONS) throw error;
        const { kind, target } = redirection;
        if (!target || redirections > 0) await pause(clock, RETRY_DELAY_MS, this.closed.signal);
        if (this.status !== 'ready') throw error;
        isAsking = kind === 'ASK';
        node = target ? this.connectionTo(target) : this.ownerOf(slot);
        if (target && kind === 'MOVED') {
          this.slots[slot] = [formatAddress(target)];
          this.refreshSlotsCache();
        }
        if (node && node.status !== 'ready')
          await settledWithin(clock, REDIRECTION_TIMEOUT_MS, node.nextReady());
      }
    }
  }

  private ownerOf(slot: number): OwnedConnection | undefined {
    return this.primaries.get(this.slots[slot]?.[0] ?? '');
  }

  private async loadSlots(): Promise<void> {
    const connected = this.members.filter((member) => this.readyConnection(member));
    const servers = distinct([...rotated(connected, this.lookups++), ...this.startupNodes, ...this.members]);
    const ask = (server: ServerAddress, over: AbortSignal) => this.askForSlots(server, over);
    const ranges = await firstAnswer(servers, ask, this.factory.clock, this.closed.signal);
    this.closed.signal.throwIfAborted();
    this.members = distinct(ranges.flatMap(({ primary, replicas }) => [primary, ...replicas]));
    this.slots = [];
    const current = new Set<OwnedConnection>();
    for (const { from, to, primary } of ranges) {
      const owner = [formatAddress(primary)];
      for (let slot = from; slot <= to; slot++) this.slots[slot] = owner;
      current.add(this.connectionTo(primary));
    }
    for (const [address, node] of this.primaries) if (!current.has(node)) void this.retire(address, node);
  }

  private async askForSlots(address: ServerAddress, signal: AbortSignal): Promise<readonly SlotRange[]> {
    const node =
      this.readyConnection(address) ??
      (await temporaryConnection(this.factory, this.nodeOptions, address, signal));
    const ranges = parseSlots(await node.call('CLUSTER', 'SLOTS'), address.host);
    // A node that was reset, or has not joined yet.
    if (ranges.length === 0) throw new Error('CLUSTERDOWN no slot is assigned');
    return ranges;
  }

  private readyConnection(address: ServerAddress): OwnedConnection | undefined {
    const node = this.primaries.get(formatAddress(address));
    return node?.status === 'ready' ? node : undefined;
  }

  private connectionTo(server: ServerAddress): OwnedConnection {
    const address = formatAddress(server);
    const known = this.primaries.get(address);
    if (known) return known;
    const node = duplicateOf(this.factory, this.nodeOptions, { ...server, retryStrategy: reconnectDelayMs });
    this.primaries.set(address, node);
    node.on('error', (error: Error) => {
      if (this.listenerCount('error') > 0) this.emit('error', error);
      // The node may have been replaced.
      this.refreshSlotsCache();
    });
    node.on('ready', () => {
      if (this.status === 'ready' && this.nodes().every(({ status }) => status === 'ready'))
        this.emit('ready');
    });
    this.emit('+node', node);
    node.connect().catch(() => undefined);
    return node;
  }

  /** Lets the commands in flight receive their redirections. Closing at once would leave their outcome unknown. */
  private async retire(address: string, node: OwnedConnection): Promise<void> {
    this.primaries.delete(address);
    this.draining.add(node);
    await settledWithin(this.factory.clock, DRAIN_MS, node.call('PING'));
    this.draining.delete(node);
    node.disconnect();
  }
}
