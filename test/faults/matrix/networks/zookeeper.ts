import { endSession } from '../../../support/backends/zookeeper-admin.js';
import { nth, FaultProxy, type StoppedReply } from '../../../support/network/fault-proxy.js';
import {
  isClaim,
  isRelease,
  isRenewal,
  ticketsOn,
  ZookeeperProxyConnection,
} from '../../../support/network/zookeeper-protocol.js';
import type { Road, Verb } from '../network.js';

const STEPS = { claim: isClaim, renew: isRenewal, release: isRelease } as const;

/** A fault proxy for each ZooKeeper server. */
export class ZookeeperRoad implements Road {
  private constructor(
    private readonly wires: readonly FaultProxy[],
    private readonly ports: readonly number[],
  ) {}

  static async to(ports: readonly number[]): Promise<ZookeeperRoad> {
    const wires = await Promise.all(
      ports.map((port) => FaultProxy.to(port, Math.random, ZookeeperProxyConnection)),
    );
    return new ZookeeperRoad(wires, ports);
  }

  get target(): string {
    return this.wires.map(({ port }) => `127.0.0.1:${port}`).join(',');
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

  /** Ends all sessions opened through these proxies, by resuming and closing each. */
  async endSessions(): Promise<void> {
    const [port = 0] = this.ports;
    const tickets = this.wires.flatMap((wire) => ticketsOn(wire));
    await Promise.all(tickets.map((ticket) => endSession(port, ticket)));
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
