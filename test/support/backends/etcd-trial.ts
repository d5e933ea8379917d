import { etcd, type EtcdOptions } from '../../../lib/backends/etcd/index.js';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { BackendTrial, type Client } from './backend-trial.js';
import { EtcdLine } from '../network/etcd-line.js';
import type { EtcdServer } from '../servers/etcd-server.js';
import { Wire } from '../network/wire.js';

/** Clients of one server, each over a wire of its own. */
export class EtcdTrial extends BackendTrial implements AsyncDisposable {
  private static trials = 0;
  /** Of this trial alone: what is held at its end stays until the server ends the lease. */
  readonly key = `trial:${++EtcdTrial.trials}`;
  private readonly wires: Wire[] = [];

  constructor(readonly server: EtcdServer) {
    super();
  }

  async wire(): Promise<Wire> {
    const wire = await Wire.to(this.server.port, Math.random, EtcdLine);
    this.wires.push(wire);
    return wire;
  }

  /** A client and the wire that it comes over. */
  async client(options: EtcdOptions = {}): Promise<Client & { wire: Wire }> {
    const wire = await this.wire();
    return { ...(await this.start(etcd(`http://127.0.0.1:${wire.port}`, options))), wire };
  }

  override claim(given: Partial<Claim> = {}): Claim {
    return super.claim({ key: this.key, ...given });
  }

  /** What holds a key, or waits for it. */
  async entries(key = this.key): Promise<string[]> {
    return this.server.keys(`interlock/${key}/`);
  }

  /** Who that is. */
  async inLine(): Promise<string[]> {
    const text = await this.server.ctl('get', '--prefix', `interlock/${this.key}/`, '--print-value-only');
    return [...text.matchAll(/"owner":"(.*?)"/g)].map(([, owner = '']) => owner);
  }

  /** The leases of those who hold a key or wait for it. */
  async leases(key = this.key): Promise<string[]> {
    const text = await this.server.ctl('get', '--prefix', `interlock/${key}/`, '-w', 'json');
    // too long for a number
    return [...text.matchAll(/"lease":(\d+)/g)].map(([, id = '']) => BigInt(id).toString(16));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const wire of this.wires) wire.audible();
    await this.stopAll();
    await Promise.all(this.wires.map((wire) => wire.stop()));
  }
}
