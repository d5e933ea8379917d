import { etcd, type EtcdOptions } from '../../../lib/backends/etcd/index.js';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import { EtcdProxyConnection } from '../network/etcd-protocol.js';
import type { EtcdServer } from '../servers/etcd-server.js';
import { FaultProxy } from '../network/fault-proxy.js';

/** Clients of one etcd server, each behind its own fault proxy. */
export class EtcdFixture extends BackendFixture implements AsyncDisposable {
  private static count = 0;
  /** Unique to this fixture, because locks still held at its end remain until their leases expire. */
  readonly key = `trial:${++EtcdFixture.count}`;
  private readonly proxies: FaultProxy[] = [];

  constructor(readonly server: EtcdServer) {
    super();
  }

  async proxy(): Promise<FaultProxy> {
    const proxy = await FaultProxy.to(this.server.port, Math.random, EtcdProxyConnection);
    this.proxies.push(proxy);
    return proxy;
  }

  /** Starts a client behind a new proxy. */
  async client(options: EtcdOptions = {}): Promise<Client & { proxy: FaultProxy }> {
    const proxy = await this.proxy();
    return { ...(await this.start(etcd(`http://127.0.0.1:${proxy.port}`, options))), proxy };
  }

  override claim(given: Partial<Claim> = {}): Claim {
    return super.claim({ key: this.key, ...given });
  }

  /** The entries of a key's holders and waiters. */
  async entries(key = this.key): Promise<string[]> {
    return this.server.keys(`interlock/${key}/`);
  }

  /** The owners of those entries. */
  async owners(): Promise<string[]> {
    const text = await this.server.ctl('get', '--prefix', `interlock/${this.key}/`, '--print-value-only');
    return [...text.matchAll(/"owner":"(.*?)"/g)].map(([, owner = '']) => owner);
  }

  /** The lease ids of a key's holders and waiters. */
  async leases(key = this.key): Promise<string[]> {
    const text = await this.server.ctl('get', '--prefix', `interlock/${key}/`, '-w', 'json');
    // Lease ids exceed the safe integer range.
    return [...text.matchAll(/"lease":(\d+)/g)].map(([, id = '']) => BigInt(id).toString(16));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const proxy of this.proxies) proxy.resume();
    await this.stopAll();
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
  }
}
