import { setTimeout as sleep } from 'node:timers/promises';
import { ClockShim } from '../../support/servers/clock-shim.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import type { RedisServer } from '../../support/servers/redis-server.js';
import { PREFIX } from './company.js';
import { RedisRoad } from './redis-road.js';
import { RedisWorld, SETTINGS } from './redis-world.js';
import type { Road } from './road.js';
import type { Voter } from './world.js';

const SIZE = 5;
/** Some plays ask for locks that are as long as that. */
const LONGEST_TTL = '1m';
/** And some wait until a restarted node votes again. */
const WARY_TTL_MS = 3_000;

/** Five masters that know nothing of each other. What is done to the servers is done to all of them. */
export class QuorumWorld extends RedisWorld {
  readonly letter = 'L';
  override readonly kind = 'redlock';
  /** To each node one for steps and, with RESP2, one for messages. */
  readonly connections = 2 * SIZE;

  private constructor(
    private readonly quorum: RedisQuorum,
    private readonly clock: ClockShim,
  ) {
    super();
  }

  static async start(): Promise<QuorumWorld> {
    const clock = await ClockShim.compile();
    return new QuorumWorld(await RedisQuorum.start(SIZE, SETTINGS, clock.environment), clock);
  }

  get nodes(): readonly RedisServer[] {
    return this.quorum.servers;
  }

  get voters(): readonly Voter[] {
    return this.nodes.map((server, nth) => ({
      freeze: () => server.freeze(),
      thaw: () => server.thaw(),
      kill: () => server.kill(),
      restart: () => server.restart(),
      restartEmpty: () => this.quorum.restartEmpty(nth),
    }));
  }

  async primaries(): Promise<readonly RedisServer[]> {
    return this.nodes;
  }

  async primaryOf(): Promise<RedisServer> {
    return this.quorum.server(0);
  }

  road(): Promise<Road> {
    return this.roadWith({ durable: true, maxTtl: LONGEST_TTL });
  }

  wary(): Promise<Road> {
    return this.roadWith({ maxTtl: WARY_TTL_MS });
  }

  override async crash(_key: string, downMs: number): Promise<void> {
    await Promise.all(this.nodes.map((server) => server.kill()));
    await sleep(downMs);
    await Promise.all(this.nodes.map((server) => server.restart()));
  }

  override async wipe(key: string, nth: number): Promise<void> {
    if (nth % 2 === 0) await this.toAll('FLUSHALL');
    else await this.toAll('DEL', `{${PREFIX}:${key}}:vote`);
  }

  override async keepBusy(_key: string, ms: number, nth: number): Promise<void> {
    const ways = [['DEBUG', 'SLEEP', String(ms / 1_000)], ...this.busyWays(ms)];
    const [command = '', ...given] = ways[nth % ways.length] ?? [];
    await Promise.all([this.toAll(command, ...given).catch(() => undefined), sleep(ms)]);
  }

  /** All nodes are asked the same. */
  override async requests(): Promise<number> {
    return (await super.requests()) / SIZE;
  }

  leap(ms: number): Promise<void> {
    return this.clock.shift(ms);
  }

  async heal(): Promise<void> {
    for (const server of this.nodes) if (server.alive) server.thaw();
    await Promise.all(this.nodes.filter(({ alive }) => !alive).map((server) => server.restart()));
    await this.clock.shift(0);
  }

  async stop(): Promise<void> {
    await this.quorum.stop();
    await this.clock[Symbol.asyncDispose]();
  }

  private roadWith(options: object): Promise<Road> {
    const ports = this.nodes.map(({ port }) => port);
    const targetOf = (portOf: (port: number) => number): { target: unknown } => ({
      target: { nodes: ports.map((port) => `redis://127.0.0.1:${portOf(port)}`), ...options },
    });
    return RedisRoad.to(ports, targetOf, true);
  }
}
