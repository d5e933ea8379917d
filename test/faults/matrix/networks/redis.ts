import {
  claimScript,
  releaseAndClaimScript,
  releaseScript,
  renewScript,
} from '../../../../lib/backends/redis/scripts/redis-script.js';
import * as votes from '../../../../lib/backends/redlock/vote-scripts.js';
import type { StoppedReply } from '../../../support/network/fault-proxy.js';
import { nth, FaultProxy } from '../../../support/network/fault-proxy.js';
import type { Road, Verb } from '../network.js';

const SCRIPTS: Readonly<Record<Verb, readonly string[]>> = {
  claim: [claimScript.sha, votes.voteScript.sha],
  renew: [renewScript.sha, votes.renewScript.sha],
  release: [
    releaseScript.sha,
    releaseAndClaimScript.sha,
    votes.releaseScript.sha,
    votes.releaseAndVoteScript.sha,
  ],
};

/** A fault proxy for each Redis node. */
export class RedisRoad implements Road {
  private constructor(
    private readonly wires: readonly FaultProxy[],
    readonly target: unknown,
    readonly careful: unknown,
    /** Whether each request goes to all nodes, so that its reply must be lost on each. */
    private readonly isEach: boolean,
  ) {}

  /** @param targetOf builds the backend options, given a mapping from server ports to proxy ports */
  static async to(
    ports: readonly number[],
    targetOf: (portOf: (port: number) => number) => { target: unknown; careful?: unknown },
    isEach = false,
  ): Promise<RedisRoad> {
    const wires = await Promise.all(ports.map((port) => FaultProxy.to(port)));
    const { target, careful } = targetOf((port) => wires[ports.indexOf(port)]?.port ?? port);
    return new RedisRoad(wires, target, careful, isEach);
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

  holdMessages(): void {
    for (const wire of this.wires) wire.holdMessages();
  }

  get messagesHeld(): number {
    return this.wires.reduce((sum, wire) => sum + wire.messagesHeld, 0);
  }

  watchReplies(listener: ((chunk: Buffer) => void) | undefined): void {
    for (const wire of this.wires) wire.onReply = listener;
  }

  slow(by: { latencyMs: number; jitterMs: number; sliceBytes: number }): void {
    for (const wire of this.wires) Object.assign(wire, by);
  }

  loseReply(verb: Verb): StoppedReply {
    const isMeant = ([name = '', sha = '']: readonly string[]): boolean =>
      /^evalsha$/i.test(name) && SCRIPTS[verb].includes(sha);
    const first = nth(1, isMeant);
    const stopped = this.wires.map((wire) => wire.loseReply(this.isEach ? nth(1, isMeant) : first));
    return { arrived: Promise.race(stopped.map(({ arrived }) => arrived)), release: () => undefined };
  }

  heal(): void {
    for (const wire of this.wires) {
      Object.assign(wire, { latencyMs: 0, jitterMs: 0, sliceBytes: Infinity, dropsNotifications: false });
      wire.traps.clear();
      wire.releaseMessages();
      wire.resume();
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.wires.map((wire) => wire.stop()));
  }
}
