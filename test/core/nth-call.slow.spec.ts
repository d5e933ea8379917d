import { describe, expect, it } from '@jest/globals';
import {
  isGrant,
  type Grant,
  type LockBackend,
  type LockSnapshot,
  type PendingClaim,
} from '../../lib/spi/lock-backend.js';
import { LockError } from '../../lib/common/errors/errors.js';
import type { Lease } from '../../lib/core/lease/lease.interface.js';
import { FAULTS, type Fault, type FaultPlan } from '../../lib/testing/faulty-backend.js';
import { EXCLUSIVE, type Share } from '../faults/checkers/share.js';
import { LeaseWitness } from '../support/apps/lease-witness.js';
import { changed, DEADLINE_GRACE_MS, Rig, type Replica } from '../support/apps/rig.js';

const CALL_TIMEOUT_MS = 400;
const START_TIMEOUT_MS = 600;
const SHUTDOWN_TIMEOUT_MS = 1_000;
const TTL_MS = 2_000;
/** A release may await a renewal in flight before its own call. */
const RELEASE_MS = 2 * CALL_TIMEOUT_MS;
const ABORTED = new Error('aborted by the test');

/** Runs one scenario in which one call fails. */
class Fixture {
  readonly rig = new Rig();
  readonly witness = new LeaseWitness();
  readonly problems: string[] = [];
  /** The service whose calls fail. */
  readonly subject: Replica;
  readonly them: Replica;

  constructor(plan: FaultPlan, between: (inner: LockBackend) => LockBackend = (inner) => inner) {
    const settings = {
      callTimeout: CALL_TIMEOUT_MS,
      startTimeout: START_TIMEOUT_MS,
      shutdownTimeout: SHUTDOWN_TIMEOUT_MS,
      ttl: TTL_MS,
      wait: 1_000,
    };
    this.subject = this.rig.replica({ ...settings, plan, between });
    this.them = this.rig.replica(settings);
  }

  /** Expects a public call to settle in time with a value or a descriptive error. */
  async timed<T>(what: string, limitMs: number, call: Promise<T>): Promise<T | undefined> {
    const startMs = this.rig.clock.now();
    try {
      return await call;
    } catch (error) {
      if (!(error instanceof LockError) && error !== ABORTED) this.problems.push(`${what}: ${String(error)}`);
      return undefined;
    } finally {
      const tookMs = this.rig.clock.now() - startMs;
      if (tookMs > limitMs + DEADLINE_GRACE_MS)
        this.problems.push(`${what} took ${tookMs} ms, not ${limitMs} ms`);
    }
  }

  async acquire(
    { locks }: Replica,
    keys: string | string[],
    options: Parameters<typeof locks.acquire>[1] & { wait?: number } = {},
    share: Share = EXCLUSIVE,
  ): Promise<Lease | undefined> {
    const { wait = 1_000 } = options;
    // A failing start has its own timeout.
    const limitMs = Math.max(wait || CALL_TIMEOUT_MS, START_TIMEOUT_MS);
    const lease = await this.timed(`acquire ${String(keys)}`, limitMs, locks.acquire(keys, options));
    if (lease) this.witness.hold(lease, share);
    return lease;
  }

  async release(lease: Lease | undefined): Promise<boolean | undefined> {
    if (!lease) return undefined;
    this.witness.end(lease);
    return this.timed('release', RELEASE_MS, lease.release());
  }

  sleep(ms: number): Promise<void> {
    return this.rig.sleep(ms);
  }

  /** Expects no server state and no activity after the TTL. */
  async expectIdle(): Promise<void> {
    await this.rig.clock.advance(TTL_MS + 4_000);
    for (const { locks } of [this.subject, this.them]) {
      const { held, waiting } = locks.gauges;
      const owed = locks.pendingCleanups;
      if (held + waiting + owed > 0)
        this.problems.push(`left: ${held} held, ${waiting} waiting, ${owed} owed`);
    }
    const left: LockSnapshot[] = [];
    for await (const snapshot of this.inspector()) left.push(snapshot);
    if (left.length > 0) this.problems.push(`left on the server: ${left.map(({ key }) => key).join(', ')}`);
  }

  private inspector(): AsyncIterable<LockSnapshot> {
    return this.rig.replica().locks.list();
  }
}

type Scenario = (fixture: Fixture) => Promise<void>;

const SCENARIOS: Record<string, Scenario> = {
  'acquire and release': async (fixture) => {
    const lease = await fixture.acquire(fixture.subject, 'k');
    await fixture.sleep(10);
    await fixture.release(lease);
    await fixture.release(await fixture.acquire(fixture.subject, 'k', { wait: 0 }));
  },

  'wait and hand-off': async (fixture) => {
    const { subject, them } = fixture;
    const first = await fixture.acquire(them, 'k');
    const turns = [subject, subject, them, subject].map(async (replica) => {
      const lease = await fixture.acquire(replica, 'k', { wait: 3_000 });
      await fixture.sleep(20);
      await fixture.release(lease);
    });
    await fixture.sleep(350);
    await fixture.release(first);
    await Promise.all(turns);
  },

  'abort and time-out': async (fixture) => {
    const { subject, them } = fixture;
    const first = await fixture.acquire(them, 'k');
    const abort = new AbortController();
    const waits = [
      fixture.acquire(subject, 'k', { signal: abort.signal, wait: 5_000 }),
      fixture.acquire(subject, 'k', { wait: 100 }),
      fixture.acquire(subject, 'k', { wait: 1_500 }),
    ].map(async (lease) => fixture.release(await lease));
    await fixture.sleep(400);
    abort.abort(ABORTED);
    await fixture.sleep(100);
    await fixture.release(first);
    await Promise.all(waits);
  },

  're-entry': async (fixture) => {
    const { subject } = fixture;
    const limitMs = 1_000 + RELEASE_MS + 60;
    const nested = subject.locks.using('k', { wait: 1_000 }, async (outer) => {
      fixture.witness.hold(outer);
      await fixture.sleep(10);
      await fixture.timed(
        'inner',
        10,
        subject.locks.using('k', { wait: 0 }, async (inner) => {
          fixture.witness.join(inner);
          await fixture.sleep(10);
          fixture.witness.end(inner);
        }),
      );
      fixture.witness.end(outer);
    });
    await fixture.timed('using', limitMs, nested);
  },

  'several keys': async (fixture) => {
    const { subject, them } = fixture;
    const busy = await fixture.acquire(them, 'c');
    const refused = fixture.acquire(subject, ['a', 'b', 'c'], { wait: 200 });
    await fixture.release(await refused);
    const turns = [
      [subject, ['a', 'b']],
      [them, ['b', 'a']],
      [subject, ['b', 'c']],
    ] as const;
    const work = turns.map(async ([replica, keys]) => {
      const lease = await fixture.acquire(replica, [...keys], { wait: 2_000 });
      await fixture.sleep(15);
      await fixture.release(lease);
    });
    await fixture.sleep(100);
    await fixture.release(busy);
    await Promise.all(work);
  },

  'a long hold that is extended': async (fixture) => {
    const { subject, them } = fixture;
    const lease = await fixture.acquire(subject, 'k');
    const rival = fixture.acquire(them, 'k', { wait: 9_000 });
    await fixture.sleep(1_500);
    if (lease) await fixture.timed('extend', RELEASE_MS, lease.extend(3_000));
    await fixture.sleep(2_500);
    if (lease) await fixture.timed('shorten', RELEASE_MS, lease.extend(1_000));
    await fixture.sleep(2_000);
    await fixture.release(lease);
    await fixture.release(await rival);
  },

  'an evicted lock': async (fixture) => {
    const { subject, them } = fixture;
    const lease = await fixture.acquire(subject, 'k');
    // An evicted holder learns of it slightly later, so that overlap is not a violation.
    if (lease) fixture.witness.end(lease);
    await fixture.timed('forceRelease', CALL_TIMEOUT_MS + START_TIMEOUT_MS, subject.locks.forceRelease('k'));
    await fixture.sleep(50);
    const next = await fixture.acquire(them, 'k', { wait: 4_000 });
    await fixture.sleep(1_000);
    await fixture.release(lease);
    await fixture.release(next);
  },

  'readers, a writer, and permits': async (fixture) => {
    const { subject, them } = fixture;
    const shared: Share = { mode: 'shared', take: 1, of: 0 };
    const take = (n: number): Share => ({ mode: 'permits', take: n, of: 3 });
    const wait = 3_000;
    const turns = [
      fixture.acquire(subject, 'k', { wait, mode: 'shared' }, shared),
      fixture.acquire(them, 'k', { wait, mode: 'shared' }, shared),
      fixture.acquire(subject, 'k', { wait }),
      fixture.acquire(subject, 'k', { wait, mode: 'shared', minHold: 100 }, shared),
      fixture.acquire(them, 'p', { wait, permits: 3, take: 2 }, take(2)),
      fixture.acquire(subject, 'p', { wait, permits: 3, take: 2 }, take(2)),
      fixture.acquire(subject, 'p', { wait, permits: 3, take: 1 }, take(1)),
    ].map(async (turn) => {
      const lease = await turn;
      await fixture.sleep(60);
      await fixture.release(lease);
    });
    await Promise.all(turns);
  },

  'a handle that is adopted': async (fixture) => {
    const { subject, them } = fixture;
    const given = await fixture.acquire(them, 'k', { renew: false });
    if (!given) return;
    const adopted = subject.locks.adopt(given.handle());
    const lease = await fixture.timed('adopt', CALL_TIMEOUT_MS + START_TIMEOUT_MS, adopted);
    if (lease) fixture.witness.join(lease);
    await fixture.sleep(3_000);
    await fixture.release(lease);
    await fixture.release(given);
  },

  'a shutdown with holders and waiters': async (fixture) => {
    const { subject, them } = fixture;
    const elsewhere = await fixture.acquire(them, 'elsewhere');
    const leases = [await fixture.acquire(subject, 'a'), await fixture.acquire(subject, ['b', 'c'])];
    const waits = [
      fixture.acquire(subject, 'elsewhere', { wait: 5_000 }),
      fixture.acquire(subject, 'a', { wait: 5_000 }),
      fixture.acquire(them, 'b', { wait: 5_000 }),
    ];
    await fixture.sleep(300);
    const limitMs = CALL_TIMEOUT_MS + SHUTDOWN_TIMEOUT_MS + CALL_TIMEOUT_MS;
    await fixture.timed('stop', limitMs, subject.locks.stop());
    for (const lease of leases) await fixture.release(lease);
    for (const wait of waits) await fixture.release(await wait);
    await fixture.release(elsewhere);
  },
};

/** Malformed backend responses. */
const MALFORMED: readonly unknown[] = [undefined, 42, {}, [], 'renewed', { fence: 1 }];

/** Executes the n-th call and returns a malformed response. */
function respondingWith(n: number, malformed: unknown): (inner: LockBackend) => LockBackend {
  let calls = 0;
  const step = async <T>(answer: Promise<T>): Promise<T> => {
    const isHit = ++calls === n;
    const real = await answer;
    return isHit ? (malformed as T) : real;
  };
  const placed = (answer: Grant | PendingClaim): Grant | PendingClaim =>
    isGrant(answer)
      ? answer
      : {
          busy: answer.busy,
          onHint: (wake) => answer.onHint(wake),
          retry: () => step(answer.retry().then(placed)),
        };
  return (inner) =>
    changed(inner, {
      claim: (claim) => step(inner.claim(claim).then(placed)),
      abandon: (claim) => step(inner.abandon(claim)),
      renew: (grants) => step(inner.renew(grants)),
      release: (grant, lingerMs) => step(inner.release(grant, lingerMs)),
    });
}

async function runScenario(
  scenario: Scenario,
  plan: FaultPlan,
  healAfterMs?: number,
  between?: (inner: LockBackend) => LockBackend,
): Promise<Fixture> {
  const fixture = new Fixture(plan, between);
  if (healAfterMs !== undefined) {
    fixture.rig.clock.setTimer(() => {
      fixture.subject.backend.plan = [];
    }, healAfterMs);
  }
  await fixture.rig.within(60_000, scenario(fixture), 200);
  await fixture.expectIdle();
  return fixture;
}

describe('the n-th call fails', () => {
  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    it(`${name}: for every n, in every way, nothing leaks, hangs or is held twice`, async () => {
      const undisturbed = await runScenario(scenario, []);
      expect([...undisturbed.witness.violations, ...undisturbed.problems]).toEqual([]);
      expect(undisturbed.witness.seen).toBeGreaterThan(0);
      const calls = undisturbed.subject.backend.calls.length;
      const found: Record<string, string[]> = {};
      for (let n = 1; n <= calls; n++) {
        for (const fault of FAULTS) await note(`${fault} at ${n}`, { call: n, fault });
        for (const fault of ['before', 'hang', 'hang-after'] as const) {
          await note(`${fault} from ${n} on`, { call: n, fault, onward: true }, 3_000);
        }
      }
      for (let n = 1; n <= calls; n++) {
        for (const malformed of MALFORMED) {
          await checkInvariants(
            `${JSON.stringify(malformed)} at ${n}`,
            await runScenario(scenario, [], undefined, respondingWith(n, malformed)),
          );
        }
      }
      expect(found).toEqual({});

      async function note(
        what: string,
        plan: FaultPlan & { fault: Fault },
        healAfterMs?: number,
      ): Promise<void> {
        await checkInvariants(what, await runScenario(scenario, plan, healAfterMs));
      }

      async function checkInvariants(what: string, fixture: Fixture): Promise<void> {
        const problems = [...fixture.witness.violations, ...fixture.problems];
        if (problems.length > 0) found[what] = problems;
        await fixture.rig.close();
      }
    });
  }

  it('the invariant checker detects two holders and a decreasing fencing token', async () => {
    const rig = new Rig();
    const witness = new LeaseWitness();
    const one = await rig.replica({ prefix: 'one' }).locks.acquire('k');
    const two = await rig.replica({ prefix: 'two' }).locks.acquire('k');
    witness.hold(one);
    witness.hold(two);
    expect(witness.violations).toEqual([expect.stringContaining('together with')]);
    witness.end(two);
    witness.end(one);
    witness.hold(one);
    expect(witness.violations.slice(1)).toEqual(['k: fence 1 after 2']);
    await one.release();
    await two.release();
  });
});
