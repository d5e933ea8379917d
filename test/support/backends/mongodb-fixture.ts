import { mongodb, type MongodbOptions } from '../../../lib/backends/mongodb/index.js';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import type { FaultProxy } from '../network/fault-proxy.js';
import { mongodbProxies } from '../network/mongodb-protocol.js';
import { DATABASE, type MongodbServer } from '../servers/mongodb-server.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import type { StoredLock } from './mongodb-leftovers.js';

/** Clients of a standalone server or a one-member replica set, each behind its own fault proxy. */
export class MongodbFixture extends BackendFixture implements AsyncDisposable {
  private static count = 0;
  /** Unique to this fixture, because locks still held at its end remain until their leases expire. */
  readonly key = `fixture:${++MongodbFixture.count}`;
  private readonly proxies: FaultProxy[] = [];

  constructor(readonly server: MongodbServer) {
    super();
  }

  async proxy(): Promise<FaultProxy> {
    const [proxy] = await mongodbProxies([this.server.port]);
    this.proxies.push(proxy!);
    return proxy!;
  }

  urlOf(proxy: FaultProxy): string {
    return `mongodb://127.0.0.1:${proxy.port}/${DATABASE}`;
  }

  /** Starts a client behind a new proxy. */
  async client(options: MongodbOptions = {}): Promise<Client & { proxy: FaultProxy }> {
    const proxy = await this.proxy();
    return { ...(await this.start(mongodb(this.urlOf(proxy), options))), proxy };
  }

  override claim(overrides: Partial<Claim> = {}): Claim {
    return super.claim({ key: this.key, ...overrides });
  }

  document(key = this.key): Promise<StoredLock | null> {
    return this.server.collection<StoredLock>().findOne({ _id: key });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const proxy of this.proxies) proxy.resume();
    await this.stopAll();
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
  }
}
