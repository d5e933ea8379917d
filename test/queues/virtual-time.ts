/**
 * Queue stores on real servers whose time the test controls. Only the expression that reads the server's clock is replaced in
 * scripts and statements, so tests need no sleeps and a seed reproduces a run.
 */
import { mysql } from 'nestjs-interlock/mysql';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { redis } from 'nestjs-interlock/redis';
import type { QueueStore } from '../../lib/queues/queue-store.js';
import type { QueueTransaction } from '../../lib/queues/input/queue-transaction.js';
import { DIALECTS } from '../../lib/storage/sql/dialect.js';
import { createQueueStore, type QueueLink } from '../../lib/queues/queue-runtime.js';
import { systemClock } from '../../lib/common/time/clock.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import type { RedisLink, ServerLink, SqlLink } from '../../lib/spi/server-link.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { AS_MYSQL, MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';

const PREFIX = 'virtual';
const AGE_KEYS = `for _, key in ipairs(redis.call('KEYS', '*:once:*')) do
  redis.call('PEXPIRE', key, redis.call('PTTL', key) - ARGV[1])
end`;

export class VirtualTimeStore {
  nowMs = Date.UTC(2020, 0);
  readonly store: QueueStore;
  readonly link: QueueLink;

  /** @param real absent for the memory store */
  constructor(
    real: ServerLink | undefined,
    readonly stop: () => Promise<void>,
  ) {
    const now = (): number => this.nowMs;
    if (real?.kind === 'redis') this.link = withRedisTime(real, now);
    else if (real?.kind === 'postgres' || real?.kind === 'mysql')
      this.link = { ...real, ask: askWithTime(real, now) };
    else {
      const clock = { now, setTimer: systemClock.setTimer.bind(systemClock) };
      this.link = { kind: 'memory', clock, part: (_, make) => make() };
    }
    const ignore = (): void => undefined;
    this.store = createQueueStore(this.link, PREFIX, { wake: ignore, wakeAll: ignore, deliver: ignore });
  }

  /** On SQL servers: a transaction that commits after each statement. */
  get transaction(): QueueTransaction | undefined {
    const { link } = this;
    return 'ask' in link ? { query: (text, values) => link.ask({ what: 'push', text, values }) } : undefined;
  }

  /** Unlike a change of `nowMs`, this also ages the deduplication keys, which Redis expires by its own clock. */
  async advance(ms: number): Promise<void> {
    this.nowMs += ms;
    if (this.link.kind === 'redis')
      await this.link.run({ what: 'age keys', script: AGE_KEYS, keys: [PREFIX], given: [String(ms)] });
  }
}

function withRedisTime(link: RedisLink, now: () => number): RedisLink {
  const prelude = 'local virtualTime = { table.remove(ARGV), (table.remove(ARGV)) }\n';
  return {
    ...link,
    run: (step) =>
      link.run({
        ...step,
        script: prelude + step.script.replaceAll("call('TIME')", 'virtualTime'),
        given: [...step.given, String((now() % 1_000) * 1_000), String(Math.floor(now() / 1_000))],
      }),
  };
}

/** A routine reads the time from a session variable, which the first argument of its call sets. */
function askWithTime(link: SqlLink, now: () => number): SqlLink['ask'] {
  const variable = link.kind === 'postgres' ? "current_setting('virtual.now')::bigint" : '@now';
  return ({ what, text, values }) => {
    const nowUs = String(now() * 1_000);
    const timed = text
      .replaceAll(DIALECTS[link.kind].nowUs, text.startsWith('CREATE') ? variable : nowUs)
      .replace(
        /(?<=^SELECT \S+\()\$1/,
        () => `CASE WHEN set_config('virtual.now', '${nowUs}', true) <> '' THEN $1 END`,
      )
      .replace(/(?<=^CALL \S+\()\?/, `IF((@now := ${nowUs}) > 0, ?, '')`);
    return link.ask({ what, text: timed, values });
  };
}

async function connect(
  server: { readonly url: string; stop(): Promise<void> },
  backendAt: (url: string) => LockBackend,
): Promise<VirtualTimeStore> {
  const trial = new BackendFixture();
  const link = (await trial.start(backendAt(server.url))).backend.link?.();
  if (!link) throw new Error('The backend has no link.');
  const fixture = new VirtualTimeStore(link, () => trial.stopAll().then(() => server.stop()));
  await fixture.store.open?.();
  return fixture;
}

export const VIRTUAL_TIME_STORES: readonly {
  readonly name: string;
  readonly isSql?: true;
  start(): Promise<VirtualTimeStore>;
}[] = [
  { name: 'memory', start: async () => new VirtualTimeStore(undefined, async () => undefined) },
  { name: 'Redis', start: async () => connect(await RedisServer.start(), redis) },
  {
    name: 'PostgreSQL',
    isSql: true,
    start: async () => connect(await PostgresServer.start(), publicPostgres),
  },
  ...MYSQL_FLAVORS.map((world) => ({
    name: world.name,
    isSql: true as const,
    start: async () => connect(await world.start(...AS_MYSQL), mysql),
  })),
];
