import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import { Tenure } from './tenure.js';

const TTL_MS = 30_000;
const LONG_S = 86_400;

/** What a server says of itself. */
interface Server {
  readonly runId: string;
  readonly upS?: number;
  readonly isLoading?: boolean;
}

function infoOf({ runId, upS = 0, isLoading = false }: Server): string {
  return [
    `run_id:${runId}`,
    `uptime_in_seconds:${upS}`,
    `loading:${isLoading ? 1 : 0}`,
    // Redis turns its log off for as long as it reads it
    `aof_enabled:${isLoading ? 0 : 1}`,
  ].join('\r\n');
}

/** A node whose server can be replaced by another one. */
class World {
  readonly clock = new ManualClock();
  readonly tenure: Tenure;
  private readonly node = { stream: {}, info: async () => '' };

  constructor(server: Server, { isDurable = true, isReplicated = false, hasSentinels = false } = {}) {
    const { clock, node } = this;
    this.say(server);
    const servers = { primaries: () => [node], nodeOf: () => node };
    const options = hasSentinels ? { sentinels: [{ host: 'a' }] } : {};
    const connection = { clock, client: { isCluster: false, options }, servers };
    this.tenure = new Tenure(connection as unknown as RedisConnection, TTL_MS, isDurable, isReplicated);
  }

  say(server: Server): void {
    this.node.info = async () => infoOf(server);
  }

  /** Over a new connection. */
  async meet(server: Server): Promise<void> {
    this.node.stream = {};
    this.say(server);
    this.tenure.lookAgain();
    await this.clock.settle();
  }

  get obstacle(): string | undefined {
    return this.tenure.obstacle('key', TTL_MS)?.message;
  }
}

it('a durable node that was asked while it was loading votes as soon as it has loaded', async () => {
  const world = new World({ runId: 'a' });
  await world.tenure.begin();
  expect(world.obstacle).toBeUndefined();

  await world.meet({ runId: 'b', isLoading: true });
  expect(world.obstacle).toContain('is being checked');
  await world.clock.settle();

  world.say({ runId: 'b' });
  expect(world.obstacle).toContain('is being checked');
  await world.clock.settle();
  expect(world.obstacle).toBeUndefined();
});

it('a node that counts whole seconds may have been up for one less than it says', async () => {
  const world = new World({ runId: 'a', upS: TTL_MS / 1000 }, { isDurable: false });
  await world.tenure.begin();
  expect(world.obstacle).toContain('does not vote for another 1 s');
  await world.clock.advance(1_000);
  expect(world.obstacle).toBeUndefined();
});

it('a durable server that was there beside the one before it is another one, which does not know its votes', async () => {
  const world = new World({ runId: 'a', upS: LONG_S });
  await world.tenure.begin();
  await world.clock.advance(10_000);
  expect(world.obstacle).toBeUndefined();
  await world.meet({ runId: 'b', upS: LONG_S });
  expect(world.obstacle).toContain('may have lost votes');
  await world.clock.advance(TTL_MS);
  expect(world.obstacle).toBeUndefined();
});

it('without replicas that confirm, nobody knows at the start whether there was a fail-over a moment ago', async () => {
  const world = new World({ runId: 'a', upS: LONG_S }, { hasSentinels: true });
  await world.tenure.begin();
  expect(world.obstacle).toContain('may have lost votes');
  await world.clock.advance(TTL_MS);
  expect(world.obstacle).toBeUndefined();
});

it('a primary that comes back after a fail-over has missed votes', async () => {
  const world = new World({ runId: 'a', upS: LONG_S }, { hasSentinels: true });
  await world.tenure.begin();
  for (const runId of ['b', 'a']) {
    await world.clock.advance(TTL_MS);
    expect(world.obstacle).toBeUndefined();
    await world.meet({ runId, upS: LONG_S });
    expect(world.obstacle).toContain('may have lost votes');
  }
});

it('with replicas a fail-over costs no vote, and a primary that came back empty gives none', async () => {
  const world = new World(
    { runId: 'a', upS: LONG_S },
    { hasSentinels: true, isReplicated: true, isDurable: false },
  );
  await world.tenure.begin();
  expect(world.obstacle).toBeUndefined();
  await world.meet({ runId: 'b', upS: LONG_S });
  expect(world.obstacle).toBeUndefined();
  await world.meet({ runId: 'c', upS: 0 });
  expect(world.obstacle).toContain('may have lost votes');
});
