import { zookeeper, type ZookeeperOptions } from '../../../lib/backends/zookeeper/index.js';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { BackendTrial, type Client } from './backend-trial.js';
import { Wire } from '../network/wire.js';
import { ZookeeperLine } from '../network/zookeeper-line.js';
import type { ZookeeperServer } from '../servers/zookeeper-server.js';

/** Clients of one server, each over a wire of its own. */
export class ZookeeperTrial extends BackendTrial implements AsyncDisposable {
  private static trials = 0;
  /** Of this trial alone: what is held at its end stays until the server ends the session. */
  readonly key = `trial:${++ZookeeperTrial.trials}`;
  private readonly wires: Wire[] = [];

  constructor(readonly server: ZookeeperServer) {
    super();
  }

  async wire(): Promise<Wire> {
    const wire = await Wire.to(this.server.port, Math.random, ZookeeperLine);
    this.wires.push(wire);
    return wire;
  }

  /** A client and the wire that it comes over. */
  async client(options: ZookeeperOptions = {}): Promise<Client & { wire: Wire }> {
    const wire = await this.wire();
    return { ...(await this.start(zookeeper(`127.0.0.1:${wire.port}`, options))), wire };
  }

  override claim(given: Partial<Claim> = {}): Claim {
    return super.claim({ key: this.key, ...given });
  }

  /** What holds a key, or waits for it. */
  async nodes(key = this.key): Promise<string[]> {
    return this.server.paths(`/interlock/${key}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const wire of this.wires) wire.audible();
    await this.stopAll();
    await Promise.all(this.wires.map((wire) => wire.stop()));
  }
}
