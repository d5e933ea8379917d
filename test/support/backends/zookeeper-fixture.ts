import { zookeeper, type ZookeeperOptions } from '../../../lib/backends/zookeeper/index.js';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import { FaultProxy } from '../network/fault-proxy.js';
import { ZookeeperProxyConnection } from '../network/zookeeper-protocol.js';
import type { ZookeeperServer } from '../servers/zookeeper-server.js';

/** Clients of one ZooKeeper server, each behind its own fault proxy. */
export class ZookeeperFixture extends BackendFixture implements AsyncDisposable {
  private static count = 0;
  /** Unique to this fixture, because locks still held at its end remain until their sessions expire. */
  readonly key = `trial:${++ZookeeperFixture.count}`;
  private readonly proxies: FaultProxy[] = [];

  constructor(readonly server: ZookeeperServer) {
    super();
  }

  async proxy(): Promise<FaultProxy> {
    const proxy = await FaultProxy.to(this.server.port, Math.random, ZookeeperProxyConnection);
    this.proxies.push(proxy);
    return proxy;
  }

  /** Starts a client behind a new proxy. */
  async client(options: ZookeeperOptions = {}): Promise<Client & { proxy: FaultProxy }> {
    const proxy = await this.proxy();
    return { ...(await this.start(zookeeper(`127.0.0.1:${proxy.port}`, options))), proxy };
  }

  override claim(given: Partial<Claim> = {}): Claim {
    return super.claim({ key: this.key, ...given });
  }

  /** The znodes of a key's holders and waiters. */
  async nodes(key = this.key): Promise<string[]> {
    return this.server.paths(`/interlock/${key}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const proxy of this.proxies) proxy.resume();
    await this.stopAll();
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
  }
}
