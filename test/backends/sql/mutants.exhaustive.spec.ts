import { createRequire } from 'node:module';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { contractCases, describeLockBackend } from 'nestjs-interlock/testing';
import type {
  BackendContext,
  Claim,
  Grant,
  LockBackend,
  PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { migrationStatements, mysql } from '../../../lib/backends/mysql/index.js';
import { FastPath } from '../../../lib/backends/shared/sql/fast-path.js';
import { migration, postgres } from '../../../lib/backends/postgres/index.js';
import { IS_RELEASED } from '../../../lib/backends/postgres/tables.js';
import type { Clock } from '../../../lib/common/time/clock.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { CollectingRunner } from '../../testing/collecting-runner.js';
import { Delegate } from '../../testing/mutants/delegate.js';

/** A mutation of SQL text. `find` must occur, and every occurrence is replaced. */
interface Patch {
  readonly find: string;
  readonly replace: string;
  /** Overrides the mutant's cases for this database. */
  readonly caughtBy?: readonly string[];
}

/** A server-side bug, and the conformance cases that catch it. */
interface SqlMutant {
  readonly bug: string;
  readonly caughtBy: readonly string[];
  /** The `fast` patches apply to the fast path. */
  readonly patch: {
    readonly postgres?: Patch;
    readonly fastPostgres?: Patch;
    readonly mysql?: Patch;
    readonly fastMysql?: Patch;
  };
  readonly mutate?: (inner: LockBackend) => LockBackend;
}

/** Derives the expiry from the client's clock. */
class EndsByItsOwnClock extends Delegate {
  private clock: Clock | undefined;

  override start(context: BackendContext): Promise<void> {
    this.clock = context.clock;
    return this.inner.start(context);
  }

  override claim(claim: Claim): Promise<Grant | PendingClaim> {
    const aheadMs = Math.round((this.clock?.now() ?? 0) - performance.now());
    // Rounded, so that a correct clock has no offset.
    return this.inner.claim({
      ...claim,
      ttlMs: Math.max(1, claim.ttlMs + Math.round(aheadMs / 1_000) * 1_000),
    });
  }
}

const MUTANTS: readonly SqlMutant[] = [
  {
    bug: 'a release that ignores the owner',
    caughtBy: ['stale-owner/exclusive', 'owner-identity'],
    patch: {
      postgres: {
        find: 'AND l.owner = p_owner AND NOT l.lingers AND l.lease_until > clock_timestamp()\n  RETURNING l.crowded',
        replace: 'AND NOT l.lingers AND l.lease_until > clock_timestamp()\n  RETURNING l.crowded',
      },
      mysql: {
        find: 'IF v_owner = p_owner AND v_lease_until > v_now THEN',
        replace: 'IF v_owner IS NOT NULL AND v_lease_until > v_now THEN',
      },
      fastMysql: {
        find: 'owner = ? AND lingers = 0',
        replace: '? IS NOT NULL AND lingers = 0',
        caughtBy: ['stale-owner/exclusive'],
      },
      fastPostgres: {
        find: 'owner = $2 AND',
        replace: "$2 <> '' AND",
        caughtBy: ['release-again'],
      },
    },
  },
  {
    bug: 'a fencing token that does not increase',
    caughtBy: ['fence/exclusive'],
    patch: {
      postgres: {
        find: 'greatest(l.fence + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)',
        replace: 'l.fence',
      },
      mysql: { find: 'SET v_fence = GREATEST(v_fence + 1, v_now);', replace: 'SET v_fence = v_fence + 0;' },
      fastMysql: { find: 'LAST_INSERT_ID(GREATEST(fence + 1, ', replace: 'LAST_INSERT_ID(LEAST(fence, ' },
      fastPostgres: { find: 'greatest(fence + 1, ', replace: 'least(fence, ' },
    },
  },
  {
    bug: 'a claim that ignores the wait queue',
    caughtBy: ['no-barging'],
    patch: {
      postgres: {
        find: 'IF v_fits_holders AND (v_ahead.total = 0 OR (',
        replace: 'IF v_fits_holders AND (v_ahead.total >= 0 OR (',
      },
      mysql: {
        find: 'IF v_fits_holders AND (v_ahead = 0 OR (',
        replace: 'IF v_fits_holders AND (v_ahead >= 0 OR (',
      },
      fastMysql: { find: ' AND crowded = 0', replace: '' },
      fastPostgres: { find: ' AND NOT crowded', replace: '' },
    },
  },
  {
    bug: 'a grant to a waiter that is not first',
    caughtBy: ['no-barging'],
    patch: {
      postgres: {
        find: 'coalesce(v_position - 1, v_waiters) = 0',
        replace: '(v_position IS NOT NULL OR v_waiters = 0)',
      },
    },
  },
  {
    bug: 'a handoff that reuses the fencing token',
    caughtBy: ['fence-line'],
    patch: {
      postgres: {
        find: 'owner = v_next.owner, fence = greatest(l.fence + 1, ',
        replace: 'owner = v_next.owner, fence = least(l.fence, ',
      },
    },
  },
  {
    bug: 'a lease that ends by the clock of the client',
    caughtBy: ['wrong-clocks'],
    patch: {},
    mutate: (inner) => new EndsByItsOwnClock(inner),
  },
  {
    bug: "a renewal of another owner's lease",
    caughtBy: ['stale-owner/exclusive', 'owner-identity'],
    patch: {
      postgres: {
        find: 'AND l.key = e.key AND l.owner = e.owner',
        replace: 'AND l.key = e.key AND l.owner IS NOT NULL',
      },
      mysql: {
        find: 'AND t.owner = e.owner',
        replace: 'AND t.owner IS NOT NULL',
      },
    },
  },
  {
    bug: 'an ignored tombstone',
    caughtBy: ['late-claim/exclusive'],
    patch: {
      postgres: { find: 'IF NOT v_has_tombstones THEN', replace: 'IF v_fence > 0 THEN' },
      mysql: { find: ' AND g.until > v_now)', replace: ' AND g.until < 0)' },
    },
  },
  {
    bug: 'a grant of a held lock',
    caughtBy: ['busy-key/exclusive'],
    patch: {
      postgres: {
        find: 'IF NOT v_is_held AND coalesce(',
        replace: 'IF coalesce(',
        // A non-waiting claim is answered by an earlier read.
        caughtBy: ['retry-decides'],
      },
      mysql: {
        find: 'SET v_fits_holders = v_closed_until <= v_now AND',
        replace: 'SET v_fits_holders =',
        // A non-waiting claim is answered by an earlier read.
        caughtBy: ['retry-decides'],
      },
      fastMysql: { find: '(closed_until = 0 OR', replace: '(0 = 0 OR' },
      fastPostgres: { find: ` AND closed_until <= now() AND ${IS_RELEASED}`, replace: '' },
    },
  },
];

/** No conformance case waits the hour until a sweep, so this mutant is caught by inspecting rows. */
const FORGETS_FENCES: SqlMutant['patch'] = {
  postgres: {
    find: 'DO UPDATE SET fence = v_fence WHERE f.fence < v_fence;',
    replace: 'DO UPDATE SET fence = f.fence WHERE f.fence < v_fence;',
  },
  mysql: {
    find: 'UPDATE fence = GREATEST(fence, v_fence);',
    replace: 'UPDATE fence = fence;',
  },
};

interface Database {
  readonly name: string;
  /** The code to mutate. */
  readonly kind: keyof SqlMutant['patch'];
  open(): Promise<PostgresFixture | MysqlFixture>;
  statements(name: string): readonly string[];
  backend(url: string, name: string): LockBackend;
  sweep(name: string): string;
}

const POSTGRES = {
  open: () => PostgresFixture.open(),
  statements: (name: string) => [migration({ schema: 'public', name })],
  sweep: (name: string) => `SELECT ${name}_sweep_v8('', 100)`,
};
const MARIADB = {
  open: () => MysqlFixture.open(),
  statements: (name: string) => migrationStatements({ name }),
  sweep: (name: string) => `CALL ${name}_sweep_v11('', 100)`,
};

const DATABASES: readonly Database[] = [
  {
    name: 'the functions in PostgreSQL',
    kind: 'postgres',
    ...POSTGRES,
    // A user-defined lock_timeout disables the fast path.
    backend: (url, name) =>
      postgres(url, { schema: 'public', name, create: false, max: 2, lock_timeout: 5_000 }),
  },
  {
    name: 'the fast path in PostgreSQL',
    kind: 'fastPostgres',
    ...POSTGRES,
    backend: (url, name) => postgres(url, { schema: 'public', name, create: false, max: 2 }),
  },
  {
    name: 'the procedures in MariaDB',
    kind: 'mysql',
    ...MARIADB,
    // Resetting sessions disables the fast path.
    backend: (url, name) => mysql(url, { name, create: false, resetOnRelease: true }),
  },
  {
    name: 'the fast path in MariaDB',
    kind: 'fastMysql',
    ...MARIADB,
    backend: (url, name) => mysql(url, { name, create: false }),
  },
];

type Execute = (sql: string, values: unknown, callback: unknown) => unknown;
/** Its types hide that this is a class. */
const { Connection } = createRequire(import.meta.url)('mysql2') as {
  Connection: { prototype: { execute: Execute } };
};
const { execute } = Connection.prototype;
type Parse = (query: { readonly text: string }, more?: unknown) => unknown;
const wire = pg.Connection.prototype as unknown as { parse: Parse };
const { parse } = wire;
const { isEligible } = FastPath.prototype;

const HOUR_US = 3_600_000_000n;

describe.each(DATABASES)('a mutant of $name', (database) => {
  let trial: PostgresFixture | MysqlFixture;
  let planted = 0;
  const isFastPath = database.kind.startsWith('fast');
  beforeAll(async () => {
    trial = await database.open();
    if (!isFastPath) return;
    // Forces the fast path for non-waiting claims, which most cases use, and for long-held locks.
    FastPath.prototype.isEligible = function (request) {
      const settings = { ...this['settings'], allowsTry: true, maxHoldMs: Infinity };
      return isEligible.call(Object.create(this, { settings: { value: settings } }) as FastPath, request);
    };
  });
  afterEach(() => {
    Connection.prototype.execute = execute;
    wire.parse = parse;
  });
  afterAll(() => {
    FastPath.prototype.isEligible = isEligible;
    return trial.close();
  });

  const inTables = ({ patch }: Pick<SqlMutant, 'patch'>): Patch | undefined =>
    database.kind.endsWith('ostgres') ? patch.postgres : patch.mysql;

  /** Mutates prepared statements as they are sent. */
  const mutateStatements = ({ find, replace }: Patch): void => {
    Connection.prototype.execute = function (sql, values, callback) {
      return execute.call(this, sql.replaceAll(find, replace), values, callback);
    };
    wire.parse = function (query, more) {
      return parse.call(this, { ...query, text: query.text.replaceAll(find, () => replace) }, more);
    };
  };

  /** Creates a mutated schema under a unique name. */
  const createSchema = async (patch?: Patch): Promise<string> => {
    const name = `planted_${++planted}`;
    const right = database.statements(name);
    const wrong = right.map((sql) => (patch ? sql.replaceAll(patch.find, patch.replace) : sql));
    expect(wrong.join() === right.join()).toBe(patch === undefined);
    for (const sql of wrong) await trial.server.query(sql);
    return name;
  };

  const failuresOf = async (
    caseIds: readonly string[],
    name: string,
    mutate: SqlMutant['mutate'] = (inner) => inner,
  ): Promise<readonly string[]> => {
    const runner = new CollectingRunner();
    describeLockBackend('mutant', {
      runner,
      shortTtlMs: 600,
      traits: {
        modes: ['exclusive', 'shared', 'permits'],
        fence: 'strict',
        wakeUp: 'queue',
        heartbeatWaiters: true,
      },
      create: () => mutate(database.backend(trial.server.url, name)),
    });
    const names = new Map(contractCases.map((one) => [one.name, one.id]));
    const results = await runner.run((title) => caseIds.includes(names.get(title) ?? ''));
    expect(results).toHaveLength(caseIds.length);
    return results.filter(({ error }) => error !== undefined).map((result) => names.get(result.name) ?? '');
  };

  it('is absent from the original, which passes all cases', async () => {
    const all = [...new Set(MUTANTS.flatMap(({ caughtBy }) => caughtBy))];
    expect(await failuresOf(all, await createSchema())).toEqual([]);
  });

  it.each(MUTANTS.filter(({ patch, mutate }) => mutate ?? inTables({ patch })))(
    'is caught by the conformance suite: $bug',
    async (mutant) => {
      const { patch, mutate } = mutant;
      const statementPatch = isFastPath ? patch[database.kind] : undefined;
      const { caughtBy } = { ...mutant, ...(statementPatch ?? inTables(mutant)) };
      if (statementPatch) mutateStatements(statementPatch);
      const name = await createSchema(statementPatch ? undefined : inTables(mutant));
      expect([...(await failuresOf(caughtBy, name, mutate))].sort()).toEqual([...caughtBy].sort());
    },
  );

  it.each([
    ['is caught by inspecting rows: a sweep that does not raise the floor', true],
    ['is absent from the original sweep, which raises the floor', false],
  ])('%s', async (_, wrong) => {
    const name = await createSchema(wrong ? inTables({ patch: FORGETS_FENCES }) : undefined);
    const { backend } = await trial.connect(database.backend(trial.server.url, name));
    const grant = await granted(backend, trial.claim());
    await backend.release(grant);
    await trial.server.query(`UPDATE ${name}_lock SET fence = fence - ${2n * HOUR_US}`);
    await trial.server.query(database.sweep(name));
    expect(await trial.server.query(`SELECT 1 FROM ${name}_lock`)).toEqual([]);
    const [floor] = await trial.server.query(`SELECT fence FROM ${name}_floor`);
    const forgotten = BigInt(String(floor?.['fence'])) < grant.fence - 2n * HOUR_US;
    expect(forgotten).toBe(wrong);
    await trial.stopAll();
  });
});
