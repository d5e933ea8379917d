import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import { RestartQuarantine } from './restart-quarantine.js';

const TTL_MS = 30_000;
const LONG_S = 86_400;

/** Fields of INFO. */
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
    // Redis reports AOF as disabled while loading it.
    `aof_enabled:${isLoading ? 0 : 1}`,
  ].join('\r\n');
}

/** A node whose server can be replaced by another one. */
class Fixture {
  readonly clock = new ManualClock();
  readonly quarantine: RestartQuarantine;
  private readonly node = { stream: {}, info: async () => '' };

  constructor(server: Server, { isDurable = true, isReplicated = false, hasSentinels = false } = {}) {
    const { clock, node } = this;
    this.setInfo(server);
    const servers = { primaries: () => [node], nodeOf: () => node };
    const options = hasSentinels ? { sentinels: [{ host: 'a' }] } : {};
    const connection = { clock, client: { isCluster: false, options }, servers };
    this.quarantine = new RestartQuarantine(
      connection as unknown as RedisConnection,
      TTL_MS,
      isDurable,
      isReplicated,
    );
  }

  setInfo(server: Server): void {
    this.node.info = async () => infoOf(server);
  }

  async reconnectTo(server: Server): Promise<void> {
    this.node.stream = {};
    this.setInfo(server);
    this.quarantine.recheck();
    await this.clock.settle();
  }

  get refusal(): string | undefined {
    return this.quarantine.refusal('key', TTL_MS)?.message;
  }
}

it('lets a durable node vote as soon as it has finished loading', async () => {
  const fixture = new Fixture({ runId: 'a' });
  await fixture.quarantine.start();
  expect(fixture.refusal).toBeUndefined();

  await fixture.reconnectTo({ runId: 'b', isLoading: true });
  expect(fixture.refusal).toContain('is being checked');
  await fixture.clock.settle();

  fixture.setInfo({ runId: 'b' });
  expect(fixture.refusal).toContain('is being checked');
  await fixture.clock.settle();
  expect(fixture.refusal).toBeUndefined();
});

it('allows for an uptime that is rounded up by a second', async () => {
  const fixture = new Fixture({ runId: 'a', upS: TTL_MS / 1000 }, { isDurable: false });
  await fixture.quarantine.start();
  expect(fixture.refusal).toContain('does not vote for another 1 s');
  await fixture.clock.advance(1_000);
  expect(fixture.refusal).toBeUndefined();
});

it("quarantines a durable server whose uptime overlaps its predecessor's", async () => {
  const fixture = new Fixture({ runId: 'a', upS: LONG_S });
  await fixture.quarantine.start();
  await fixture.clock.advance(10_000);
  expect(fixture.refusal).toBeUndefined();
  await fixture.reconnectTo({ runId: 'b', upS: LONG_S });
  expect(fixture.refusal).toContain('may have lost votes');
  await fixture.clock.advance(TTL_MS);
  expect(fixture.refusal).toBeUndefined();
});

it('assumes a recent failover at startup unless replicas acknowledge votes', async () => {
  const fixture = new Fixture({ runId: 'a', upS: LONG_S }, { hasSentinels: true });
  await fixture.quarantine.start();
  expect(fixture.refusal).toContain('may have lost votes');
  await fixture.clock.advance(TTL_MS);
  expect(fixture.refusal).toBeUndefined();
});

it('quarantines a former primary that is promoted again', async () => {
  const fixture = new Fixture({ runId: 'a', upS: LONG_S }, { hasSentinels: true });
  await fixture.quarantine.start();
  for (const runId of ['b', 'a']) {
    await fixture.clock.advance(TTL_MS);
    expect(fixture.refusal).toBeUndefined();
    await fixture.reconnectTo({ runId, upS: LONG_S });
    expect(fixture.refusal).toContain('may have lost votes');
  }
});

it('with replica acknowledgements, quarantines after a restart but not after a failover', async () => {
  const fixture = new Fixture(
    { runId: 'a', upS: LONG_S },
    { hasSentinels: true, isReplicated: true, isDurable: false },
  );
  await fixture.quarantine.start();
  expect(fixture.refusal).toBeUndefined();
  await fixture.reconnectTo({ runId: 'b', upS: LONG_S });
  expect(fixture.refusal).toBeUndefined();
  await fixture.reconnectTo({ runId: 'c', upS: 0 });
  expect(fixture.refusal).toContain('may have lost votes');
});
