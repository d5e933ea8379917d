import type { ChildProcess } from 'node:child_process';
import type { LockHealth } from '../../../lib/core/health/health-checker.js';
import { spawnNode, TestProcess } from '../../support/processes/test-process.js';
import { untilReady } from '../../support/until.js';
import type { Command, ActorEvent } from './actor-app.js';
import { UNREPORTED, type ActorPlan, type KeyState } from './library-adapter.js';
import type { History } from './history.js';
import { readLines, writeLine } from './json-lines.js';
import { nowMs } from './monotonic.js';
import type { Network } from './network.js';
import { ServerStartError } from '../../support/servers/server-start-error.js';

const BOOT_LIMIT_MS = 60_000;

export interface AcquireOptions {
  readonly ttlMs: number;
  readonly waitMs: number;
  readonly service?: string;
  readonly turn?: boolean;
  readonly leads?: boolean;
  readonly turnsMs?: number;
}

/** An acquisition and the resulting lock. */
export interface Attempt {
  readonly id: string;
  readonly key: string;
  /** Whether it was granted. With `turn`, settles after the write and the release. */
  readonly granted: Promise<boolean>;
}

let attempts = 0;

/** Controls an actor process, which reaches the servers through its own fault proxies. */
export class Actor extends TestProcess {
  /** Receives the actor's events. */
  history: History | undefined;
  private readonly open = new Map<number, (value: unknown) => void>();
  private lastId = 0;
  private isReady = false;
  private frozenAtMs: number | undefined;
  /** Events reported while no history was attached. */
  readonly earlyEvents: ActorEvent[] = [];

  private constructor(
    readonly name: string,
    readonly network: Network,
    child: ChildProcess,
  ) {
    super(child);
    if (child.stdout) readLines<ActorEvent>(child.stdout, (line) => this.receive(line));
    child.stdin?.on('error', () => undefined);
  }

  static async start(program: readonly string[], plan: ActorPlan, network: Network): Promise<Actor> {
    const actor = new Actor(plan.name, network, spawnNode([...program, JSON.stringify(plan)]));
    try {
      await untilReady(() => actor.isReady || !actor.alive, `${plan.name} is ready`, BOOT_LIMIT_MS);
      if (actor.alive) return actor;
      const text = `${plan.name} did not start: ${JSON.stringify(actor.earlyEvents)}`;
      throw /not respond|no response within/.test(text) ? new ServerStartError(text) : new Error(text);
    } catch (error) {
      await actor.kill();
      throw error;
    }
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  get isFrozen(): boolean {
    return this.frozenAtMs !== undefined;
  }

  /** Never settles when the actor dies first. */
  send(command: Command): Promise<unknown> {
    const to = ++this.lastId;
    return new Promise((resolve) => {
      this.open.set(to, resolve);
      if (this.child.stdin) writeLine(this.child.stdin, { to, command });
    });
  }

  /** Sends the commands in one write, so that the actor starts them together. */
  inOneTick<T>(sendCommands: () => T): T {
    this.child.stdin?.cork();
    try {
      return sendCommands();
    } finally {
      this.child.stdin?.uncork();
    }
  }

  acquire(key: string, options: AcquireOptions): Attempt {
    const id = `${key}/${++attempts}`;
    const granted = this.send({ do: 'acquire', id, key, ...options }).then((value) => value === true);
    return { id, key, granted };
  }

  with(what: 'check' | 'read' | 'commit' | 'write', { id }: Attempt): Promise<boolean> {
    return this.send({ do: what, id }).then((value) => value === true);
  }

  async release({ id }: Attempt): Promise<boolean | string> {
    return (await this.send({ do: 'release', id })) as boolean | string;
  }

  async abort({ id }: Attempt): Promise<void> {
    await this.send({ do: 'abort', id });
  }

  /** Returns whether the first lock was held right after. The second one is released then, without a check. */
  async block({ id }: Attempt, released: Attempt, ms: number): Promise<boolean> {
    const pause = { actor: this.name, fromMs: nowMs(), toMs: Infinity };
    this.history?.pauses.push(pause);
    const held = await this.send({ do: 'block', id, releasedId: released.id, ms });
    pause.toMs = nowMs();
    return held === true;
  }

  /** Undefined if the library cannot inspect keys, or the request failed. */
  async inspect(key: string): Promise<KeyState | undefined> {
    return ((await this.send({ do: 'inspect', key })) as KeyState | null) ?? undefined;
  }

  /** Undefined for a library without a health check. */
  async health(): Promise<LockHealth | undefined> {
    return ((await this.send({ do: 'health' })) as LockHealth | null) ?? undefined;
  }

  /** Runs work under a lock and returns its result. */
  guard(key: string, ttlMs: number, ms: number): Promise<unknown> {
    return this.send({ do: 'guard', key, ttlMs, ms });
  }

  /** Makes concurrent calls on other keys, which opens connections and sessions. */
  async warmUp(key: string, calls: number): Promise<void> {
    await this.send({ do: 'burst', key: `${UNREPORTED}${key}:warm`, calls, waitMs: 30_000 });
  }

  async count(): Promise<Readonly<Record<string, number>>> {
    return (await this.send({ do: 'count' })) as Readonly<Record<string, number>>;
  }

  override freeze(): void {
    super.freeze();
    this.frozenAtMs = nowMs();
    this.history?.pauses.push({ actor: this.name, fromMs: this.frozenAtMs, toMs: Infinity });
  }

  override thaw(): void {
    if (this.frozenAtMs === undefined) return;
    this.frozenAtMs = undefined;
    for (const pause of this.history?.pauses ?? []) if (pause.actor === this.name) pause.toMs = nowMs();
    super.thaw();
  }

  override async kill(): Promise<void> {
    const killed = super.kill();
    this.history?.died(this.name, nowMs());
    await killed;
    await this.network.close();
  }

  /** Shuts down gracefully, as in a deployment. */
  async close(): Promise<void> {
    if (this.alive && !this.isFrozen) {
      await Promise.race([this.send({ do: 'close' }), this.exit]);
      await this.stop();
    }
    await this.kill();
  }

  private receive(line: ActorEvent): void {
    if (line.log === 'ready') this.isReady = true;
    if (line.log === 'answer') {
      this.open.get(line.to)?.(line.value);
      this.open.delete(line.to);
    } else if (this.history) {
      this.history.record(this.name, line);
    } else {
      this.earlyEvents.push(line);
    }
  }
}
