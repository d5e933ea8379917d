import {
  nth,
  FaultProxy,
  type CommandFilter,
  type ProxyProtocol,
  type StoppedReply,
} from '../../../support/network/fault-proxy.js';
import type { Road, Verb } from '../network.js';

/** The routines of each operation. `pass` combines a release with the next claim. */
const STEPS: Readonly<Record<Verb, RegExp>> = {
  claim: /^interlock_claim_/,
  renew: /^interlock_renew_/,
  release: /^interlock_(release|pass)_/,
};

/** A fault proxy for a database. */
export class SqlRoad implements Road {
  private constructor(
    private readonly wire: FaultProxy,
    readonly target: unknown,
  ) {}

  /** @param targetOf builds the backend options from the proxy's port */
  static async to(port: number, kind: ProxyProtocol, targetOf: (port: number) => unknown): Promise<SqlRoad> {
    const wire = await FaultProxy.to(port, Math.random, kind);
    return new SqlRoad(wire, targetOf(wire.port));
  }

  /** Statements for locks that were sent. */
  get requests(): number {
    return this.wire.commands;
  }

  partition(): void {
    this.wire.pause();
  }

  cut(): void {
    this.wire.cut();
  }

  dropNotifications(): void {
    this.wire.dropsNotifications = true;
  }

  holdReplies(): void {
    this.wire.pause('replies');
  }

  watchReplies(listener: ((chunk: Buffer) => void) | undefined): void {
    this.wire.onReply = listener;
  }

  slow(by: { latencyMs: number; jitterMs: number; sliceBytes: number }): void {
    Object.assign(this.wire, by);
  }

  loseReply(verb: Verb): StoppedReply {
    const isIt: CommandFilter = (names) => names.some((name) => STEPS[verb].test(name));
    return this.wire.loseReply(nth(1, isIt));
  }

  heal(): void {
    Object.assign(this.wire, { latencyMs: 0, jitterMs: 0, sliceBytes: Infinity, dropsNotifications: false });
    this.wire.traps.clear();
    this.wire.resume();
  }

  async close(): Promise<void> {
    await this.wire.stop();
  }
}
