import type { ChildProcess } from 'node:child_process';
import { until } from '../../support/backends/redis-fixture.js';
import { Tunnel } from '../../support/network/tunnel.js';
import { spawnNode, TestProcess } from '../../support/processes/test-process.js';
import type { ChildLine } from './job-child.js';

/** An instance's event, timed by the machine's monotonic clock. */
export interface ReplicaEvent extends Omit<ChildLine, 'atNs'> {
  readonly replica: string;
  readonly atMs: number;
}

export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** An instance in a child process, behind its own tunnel. */
export class JobReplica extends TestProcess {
  private constructor(
    readonly name: string,
    child: ChildProcess,
    private readonly tunnel: Tunnel,
  ) {
    super(child);
  }

  /** @param events the event list shared by all instances */
  static async start(
    redisPort: number,
    prefix: string,
    name: string,
    skewMs: number,
    events: ReplicaEvent[],
  ): Promise<JobReplica> {
    const tunnel = await Tunnel.to(redisPort);
    const args = [`redis://127.0.0.1:${tunnel.port}`, prefix, name, String(skewMs)];
    const child = spawnNode(['--import', './scripts/ts.mjs', 'test/jobs/support/job-child.ts', ...args]);
    const replica = new JobReplica(name, child, tunnel);
    let isReady = false;
    replica.onLine((text) => {
      const { what, of, atNs } = JSON.parse(text) as ChildLine;
      isReady ||= what === 'ready';
      events.push({ replica: name, what, of, atMs: Number(BigInt(atNs)) / 1e6 });
    });
    await until(() => isReady, `${name} is ready`);
    return replica;
  }

  resign(): void {
    this.child.stdin?.write('resign\n');
  }

  cut(): void {
    this.tunnel.cut();
  }

  heal(): void {
    this.tunnel.heal();
  }

  override kill(): Promise<void> {
    return super.kill().finally(() => this.tunnel.stop());
  }

  override stop(): Promise<number | null> {
    return super.stop().finally(() => this.tunnel.stop());
  }
}
