/** Finds the primary through Sentinels, for a connection that this library owns. */
import { codeOf, messageOf } from '../../redis-error.js';
import { parseInfo } from '../../servers/redis-server-info.js';
import type { ServerAddress } from '../redis-client.js';
import { addressesIn } from '../sentinel-reply.js';
import { distinct, firstAnswer, rotated, temporaryConnection } from './lookup.js';
import type { NodeRedisOptions } from './node-redis-client.js';
import type { NodeRedisConnection } from './node-redis-connection.js';
import type { ClientFactory, Route } from './owned-connection.js';

/**
 * Replaces the driver's `createSentinel`, which waits forever for a Sentinel or primary that accepts a connection and
 * does not respond, and cannot be destroyed until then.
 */
export class SentinelRoute implements Route {
  current: ServerAddress | undefined;
  /** The other Sentinels, as last reported. They outlive the configured ones if those are replaced. */
  private discovered: readonly ServerAddress[] = [];
  private lookups = 0;

  /** @param options for connections to the Sentinels */
  constructor(
    private readonly factory: ClientFactory,
    private readonly name: string,
    private readonly configured: readonly ServerAddress[],
    private readonly options: NodeRedisOptions,
  ) {}

  async locate(signal: AbortSignal): Promise<ServerAddress> {
    const sentinels = distinct([...rotated(this.configured, this.lookups++), ...this.discovered]);
    const ask = (sentinel: ServerAddress, over: AbortSignal) => this.ask(sentinel, over);
    this.current = await firstAnswer(sentinels, ask, this.factory.clock, signal);
    return this.current;
  }

  /** A stale Sentinel may name a server that has been demoted. */
  async verify(connection: NodeRedisConnection): Promise<void> {
    const { role } = parseInfo(await connection.info());
    if (role !== 'primary') throw new Error(`the Sentinels name a ${role} as the primary`);
  }

  private async ask(address: ServerAddress, signal: AbortSignal): Promise<ServerAddress> {
    const sentinel = await temporaryConnection(this.factory, this.options, address, signal);
    const [primary, others] = await Promise.all([
      this.primaryOn(sentinel),
      sentinel.call('SENTINEL', 'SENTINELS', this.name).then(addressesIn, () => []),
    ]);
    if (!primary) throw new Error('ERR No such master with that name');
    if (others.length > 0) this.discovered = others;
    return primary;
  }

  private async primaryOn(sentinel: NodeRedisConnection): Promise<ServerAddress | undefined> {
    try {
      const reply = await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', this.name);
      return Array.isArray(reply) ? { host: String(reply[0]), port: Number(reply[1]) } : undefined;
    } catch (error) {
      if (codeOf(messageOf(error)) !== 'NOPERM') throw error;
      // An ACL written for `createSentinel` allows only this command, which names a new primary later.
      return addressesIn([await sentinel.call('SENTINEL', 'MASTER', this.name)])[0];
    }
  }
}
