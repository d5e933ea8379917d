import {
  EtcdProxyConnection,
  isClaim,
  isRelease,
  isRenewal,
  leasesOn,
} from '../../../support/network/etcd-protocol.js';
import type { EtcdServer } from '../../../support/servers/etcd-server.js';
import { nth, FaultProxy, type StoppedReply } from '../../../support/network/fault-proxy.js';
import type { Road, Verb } from '../network.js';

const STEPS = { claim: isClaim, renew: isRenewal, release: isRelease } as const;

/** A fault proxy for each etcd member. */
export class EtcdRoad implements Road {
  private readonly revoked = new Set<string>();

  private constructor(
    private readonly wires: readonly FaultProxy[],
    private readonly servers: readonly EtcdServer[],
  ) {}

  static async to(servers: readonly EtcdServer[]): Promise<EtcdRoad> {
    const wires = await Promise.all(
      servers.map(({ port }) => FaultProxy.to(port, Math.random, EtcdProxyConnection)),
    );
    return new EtcdRoad(wires, servers);
  }

  get target(): string {
    return this.wires.map(({ port }) => `http://127.0.0.1:${port}`).join(',');
  }

  /** Steps of locks that were sent. */
  get requests(): number {
    return this.wires.reduce((sum, { commands }) => sum + commands, 0);
  }

  partition(): void {
    for (const wire of this.wires) wire.pause();
  }

  cut(): void {
    for (const wire of this.wires) wire.cut();
  }

  dropNotifications(): void {
    for (const wire of this.wires) wire.dropsNotifications = true;
  }

  holdReplies(): void {
    for (const wire of this.wires) wire.pause('replies');
  }

  watchReplies(listener: ((chunk: Buffer) => void) | undefined): void {
    for (const wire of this.wires) wire.onReply = listener;
  }

  slow(by: { latencyMs: number; jitterMs: number; sliceBytes: number }): void {
    for (const wire of this.wires) Object.assign(wire, by);
  }

  loseReply(verb: Verb): StoppedReply {
    const first = nth(1, STEPS[verb]);
    const stopped = this.wires.map((wire) => wire.loseReply(first));
    return { arrived: Promise.race(stopped.map(({ arrived }) => arrived)), release: () => undefined };
  }

  /** Revokes all leases used through these proxies, as an administrator would. */
  async endSessions(): Promise<void> {
    const seen = new Set(this.wires.flatMap((wire) => [...leasesOn(wire)]));
    // Each revocation spawns a process, which would inflate the measured recovery time.
    const leases = [...seen].filter((id) => !this.revoked.has(id));
    for (const id of leases) this.revoked.add(id);
    // Some have already expired.
    const revoke = async (id: string): Promise<unknown> =>
      this.servers[0]?.ctl('lease', 'revoke', id).catch(() => undefined);
    await Promise.all(leases.map(revoke));
  }

  heal(): void {
    for (const wire of this.wires) {
      Object.assign(wire, { latencyMs: 0, jitterMs: 0, sliceBytes: Infinity, dropsNotifications: false });
      wire.traps.clear();
      wire.resume();
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.wires.map((wire) => wire.stop()));
  }
}
