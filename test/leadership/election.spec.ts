import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, jest } from '@jest/globals';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host.js';
import { currentLease, LeaderGuard, LockLostError, NotLeaderError, type Leadership } from 'nestjs-interlock';
import { firstValueFrom } from 'rxjs';
import type { Grant } from '../../lib/spi/lock-backend.js';
import { failure } from '../support/failure.js';
import { Gate } from '../support/gate.js';
import { ElectionFixture, type Member } from '../support/apps/election-fixture.js';

/** ttl 3 s: steps down after 2 s without a renewal, renews every 400 ms. */
const FAST = { ttl: '3s' } as const;

/** Records an instance's election notifications in order. */
function recordEvents({ leaders }: Member, group = 'default'): string[] {
  const lines: string[] = [];
  const write =
    (when: 'elected' | 'deposed') =>
    ({ term }: Leadership): void =>
      void lines.push(`${when} ${term}`);
  for (const when of ['elected', 'deposed'] as const)
    leaders.listen({ site: 'Test', group, when, call: write(when) });
  return lines;
}

async function candidates(
  fixture: ElectionFixture,
  count: number,
  settings: object = FAST,
): Promise<Member[]> {
  const members: Member[] = [];
  for (let index = 0; index < count; index++) {
    const member = await fixture.member(settings);
    member.leaders.isLeader();
    await fixture.clock.settle();
    members.push(member);
  }
  return members;
}

const leading = (members: readonly Member[]): string[] =>
  members.filter(({ leaders }) => leaders.isLeader()).map(({ name }) => name);

describe('an election', () => {
  it('has one winner, which keeps its term while it lives', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 3);
    expect(leading(members)).toEqual(['replica-1']);
    const term = members[0]?.leaders.term();
    await fixture.clock.advance(60_000);
    expect(leading(members)).toEqual(['replica-1']);
    expect(members[0]?.leaders.term()).toBe(term);
  });

  it('runs outside the context of the request that started it', async () => {
    const fixture = new ElectionFixture();
    const { leaders, locks } = await fixture.member(FAST);
    const requests = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    locks.events$.subscribe(({ type }) => void seen.push([type, requests.getStore()]));
    requests.run('the first', () => leaders.isLeader('late'));
    await fixture.clock.settle();
    await leaders.resign('late');
    expect(seen).toContainEqual(['elected', undefined]);
    expect(seen).toContainEqual(['deposed', undefined]);
  });

  it('is won by the next as soon as the leader resigns, with a higher term', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 3);
    const terms: bigint[] = [];
    const order: string[] = [];
    for (let round = 0; round < 20; round++) {
      const leader = members.find(({ leaders }) => leaders.isLeader());
      terms.push(leader?.leaders.term() ?? 0n);
      order.push(leader?.name ?? 'nobody');
      expect(await leader?.leaders.resign()).toBe(true);
      // the clock need not advance
      await fixture.clock.settle();
      expect(leading(members)).toHaveLength(1);
      await fixture.clock.advance(1_000);
    }
    expect(terms).toEqual([...terms].sort((a, b) => (a < b ? -1 : 1)));
    expect(new Set(terms).size).toBe(20);
    // the former leader rejoins at the end of the queue
    expect(order.slice(0, 6)).toEqual([
      'replica-1',
      'replica-2',
      'replica-3',
      'replica-1',
      'replica-2',
      'replica-3',
    ]);
  });

  it('is won within ttl + retry after an unresponsive leader has stepped down: 20 rounds', async () => {
    const fixture = new ElectionFixture();
    const members = [await fixture.member(FAST), await fixture.member(FAST)];
    const histories = members.map((member) => recordEvents(member));
    await fixture.clock.settle();
    for (let round = 0; round < 20; round++) {
      const leader = members.find(({ leaders }) => leaders.isLeader()) as Member;
      const follower = members.find((member) => member !== leader) as Member;
      fixture.cutOff(leader);
      const sawBoth = { most: 0 };
      const takenAfterMs = await fixture.until(() => {
        sawBoth.most = Math.max(sawBoth.most, leading(members).length);
        return follower.leaders.isLeader();
      }, 3_500);
      expect(takenAfterMs).toBeGreaterThan(2_000);
      expect(sawBoth.most).toBe(1);
      fixture.heal(leader);
      await fixture.clock.advance(3_000);
    }
    // one notification per start and end, and no end without a start
    for (const lines of histories) {
      expect(lines.filter((line) => line.startsWith('elected')).length).toBeGreaterThanOrEqual(9);
      lines.forEach((line, index) => {
        const [when, term] = line.split(' ');
        expect(when).toBe(index % 2 === 0 ? 'elected' : 'deposed');
        if (when === 'deposed') expect(lines[index - 1]).toBe(`elected ${term}`);
      });
    }
  });

  it('is rejoined one retry after a resignation, even without other candidates', async () => {
    const fixture = new ElectionFixture();
    const [member] = (await candidates(fixture, 1)) as [Member];
    await member.leaders.resign();
    await fixture.clock.advance(399);
    expect(member.leaders.isLeader()).toBe(false);
    await fixture.clock.advance(1);
    expect(member.leaders.isLeader()).toBe(true);
  });

  it('ends for a leader whose event loop was blocked, before any timer or signal fires', async () => {
    const fixture = new ElectionFixture();
    const [member] = (await candidates(fixture, 1)) as [Member];
    const leadership = member.leaders.assertLeader();
    fixture.clock.skip(2_100);
    expect(leadership.signal.aborted).toBe(false);
    expect(() => member.leaders.assertLeader()).toThrow(NotLeaderError);
    expect(member.leaders.isLeader()).toBe(false);
    expect(leadership.signal.reason).toBeInstanceOf(NotLeaderError);
  });

  it('survives single renewals that fail', async () => {
    const fixture = new ElectionFixture();
    const [member] = (await candidates(fixture, 1)) as [Member];
    const term = member.leaders.term();
    let renewals = 0;
    member.backend.plan = ({ method }) => (method === 'renew' && ++renewals % 2 === 0 ? 'before' : undefined);
    await fixture.clock.advance(20_000);
    expect(member.leaders.term()).toBe(term);
  });

  it('continues through an outage without a hot loop', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 2);
    for (const { backend } of members) backend.plan = () => 'before';
    const before = members.map(({ backend }) => backend.calls.length);
    await fixture.clock.advance(600_000);
    expect(leading(members)).toEqual([]);
    members.forEach(({ backend }, index) => {
      expect(backend.calls.length - (before[index] ?? 0)).toBeLessThan(5_000);
    });
    for (const member of members) fixture.heal(member);
    await fixture.until(() => leading(members).length === 1, 3_000);
  });

  it('detects eviction of the leader lock', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 2);
    const [first, second] = members as [Member, Member];
    const { signal } = first.leaders.assertLeader();
    await second.locks.forceRelease('leader:default');
    await fixture.clock.settle();
    expect(signal.reason).toBeInstanceOf(LockLostError);
    expect(leading(members)).toEqual(['replica-2']);
  });

  it('hands off at shutdown after the jobs have finished', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 2);
    const [first, second] = members as [Member, Member];
    const gate = new Gate();
    const job = first.leaders.wrap(() => gate.opened);
    const running = job();
    const closed = fixture.shutDown(first);
    await fixture.clock.settle();
    expect(leading(members)).toEqual(['replica-1']);
    gate.open();
    await running;
    await closed;
    await fixture.clock.settle();
    expect(leading(members)).toEqual(['replica-2']);
    expect(await first.leaders.wrap(() => 'ran')()).toBeUndefined();
    expect(second.leaders.isLeader()).toBe(true);
  });

  it('supports independent groups and observers', async () => {
    const fixture = new ElectionFixture();
    const settings = { groups: { reports: { candidate: false }, imports: {} } };
    const first = await fixture.member(settings);
    const second = await fixture.member({ groups: { reports: {} } });
    await fixture.clock.settle();
    expect([first.leaders.isLeader('reports'), second.leaders.isLeader('reports')]).toEqual([false, true]);
    expect(first.leaders.isLeader('imports')).toBe(true);
    expect(await failure(first.leaders.waitForLeadership({ group: 'reports' }))).toMatchObject({
      name: 'NotLeaderError',
      message: expect.stringContaining('never leads "reports"'),
    });
  });
});

describe('an election with many candidates', () => {
  const MINUTE_MS = 60_000;

  /** Each candidate's server requests during the next minute. */
  async function callsInAMinute({ clock }: ElectionFixture, members: readonly Member[]): Promise<string[][]> {
    for (const { backend } of members) backend.reset();
    await clock.advance(MINUTE_MS);
    return members.map(({ backend }) => backend.calls.map(({ method }) => method));
  }

  it('queues three, while the others poll once per retry', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 12, {});
    await fixture.clock.advance(20_000);
    const [leader = [], ...others] = await callsInAMinute(fixture, members);
    expect(leading(members)).toEqual(['replica-1']);
    expect(leader.length).toBeLessThanOrEqual(30);
    const idle = others.filter((calls) => !calls.includes('stay'));
    expect(idle).toHaveLength(8);
    for (const calls of idle) expect(calls).toEqual(Array(30).fill('inspect'));
  });

  it('hands off immediately on each resignation and refills the queue', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 8, {});
    await fixture.clock.advance(20_000);
    for (let round = 0; round < 10; round++) {
      await members.find(({ leaders }) => leaders.isLeader())?.leaders.resign();
      // the clock need not advance
      await fixture.clock.settle();
      expect(leading(members)).toHaveLength(1);
      await fixture.clock.advance(2_000);
      expect((await members[0]?.locks.inspect('leader:default'))?.waiting).toBeGreaterThanOrEqual(3);
    }
  });

  it('is won within ttl + retry if all queued candidates die with the leader', async () => {
    const fixture = new ElectionFixture();
    const members = await candidates(fixture, 8, {});
    await fixture.clock.advance(20_000);
    const calls = await callsInAMinute(fixture, members);
    const idle = members.filter((_, index) => calls[index]?.every((method) => method === 'inspect'));
    expect(idle).toHaveLength(4);
    for (const member of members) if (!idle.includes(member)) fixture.cutOff(member);
    await fixture.until(() => leading(idle).length === 1, 17_000);
  });

  it('batches the renewals of hundreds of leaderships into a few calls per retry', async () => {
    const fixture = new ElectionFixture();
    const [member] = (await candidates(fixture, 1, {})) as [Member];
    for (let index = 0; index < 300; index++) {
      member.leaders.isLeader(`group-${index}`);
      await fixture.clock.advance(13);
    }
    const [calls] = await callsInAMinute(fixture, [member]);
    expect(calls?.length).toBeGreaterThanOrEqual(29);
    expect(calls?.length).toBeLessThanOrEqual(4 * 31);
    for (let index = 0; index < 300; index++) expect(member.leaders.isLeader(`group-${index}`)).toBe(true);
  });

  it('queues all candidates of many groups when that is cheaper than polling', async () => {
    const fixture = new ElectionFixture();
    const groups = Object.fromEntries(Array.from({ length: 10 }, (_, index) => [`group-${index}`, {}]));
    const members = await candidates(fixture, 6, { groups });
    await fixture.clock.advance(20_000);
    const [, ...others] = await callsInAMinute(fixture, members);
    for (const calls of others) expect(calls).toContain('stay');
  });

  describe('on a backend with slow heartbeats for standbys', () => {
    async function idle(count: number, settings = {}): Promise<[ElectionFixture, Member[]]> {
      const fixture = new ElectionFixture();
      fixture.traits = { standbyPollMs: 2_400 };
      const members = await candidates(fixture, count, settings);
      await fixture.clock.advance(20_000);
      return [fixture, members];
    }

    it('costs a standby about 30 requests a minute', async () => {
      const [, ...standbys] = await callsInAMinute(...(await idle(6)));
      for (const calls of standbys) expect(calls.length).toBeLessThanOrEqual(32);
    });

    it('shares the heartbeats of groups that were joined at different times', async () => {
      const [fixture, members] = await idle(2);
      for (let index = 0; index < 7; index++)
        for (const { leaders } of members) {
          leaders.isLeader(`group-${index}`);
          await fixture.clock.advance(170);
        }
      const [, calls = []] = await callsInAMinute(fixture, members);
      // each retry, at a leader's expiry, is followed by one heartbeat
      const retries = calls.filter((method) => method === 'retry').length;
      expect(calls.length - 2 * retries).toBeLessThanOrEqual(25);
    });

    it('hands off immediately, whenever the leader resigns', async () => {
      const [fixture, members] = await idle(3);
      for (let round = 0; round < 12; round++) {
        await members.find(({ leaders }) => leaders.isLeader())?.leaders.resign();
        await fixture.clock.settle();
        expect(leading(members)).toHaveLength(1);
        await fixture.clock.advance(3_000 + round * 250);
      }
    });

    it.each([
      ['15s', 17_000],
      ['1500ms', 1_700],
    ] as const)(
      'is won within ttl + retry if the first standby dies with the leader (%s)',
      async (ttl, ms) => {
        const [fixture, members] = await idle(3, { ttl });
        for (const member of members.slice(0, 2)) fixture.cutOff(member);
        await fixture.until(() => leading(members.slice(2)).length === 1, ms);
      },
    );

    it('keeps the usual heartbeats for other waiters of the instance', async () => {
      const [fixture, [leader, standby]] = (await idle(2)) as [ElectionFixture, [Member, Member]];
      const lease = await leader.locks.acquire('key');
      const waiting = standby.locks.using('key', { wait: '1m' }, () => undefined);
      await fixture.clock.advance(5_000);
      fixture.cutOff(standby);
      await fixture.clock.advance(1_100);
      expect((await leader.locks.inspect('key'))?.waiting).toBe(0);
      fixture.heal(standby);
      await lease.release();
      await fixture.clock.advance(10_000);
      await waiting;
    });
  });
});

describe('election listeners', () => {
  it('are isolated, with the election, from one that throws', async () => {
    const fixture = new ElectionFixture();
    const member = await fixture.member(FAST);
    const lines = recordEvents(member);
    for (const when of ['elected', 'deposed'] as const) {
      member.leaders.listen({
        site: 'Broken',
        group: 'default',
        when,
        call: () => {
          throw new Error('broken');
        },
      });
    }
    await fixture.clock.settle();
    const term = member.leaders.term();
    await member.leaders.resign();
    expect(lines).toEqual([`elected ${term}`, `deposed ${term}`]);
    await fixture.until(() => member.leaders.isLeader(), 1_000);
    expect(lines).toHaveLength(3);
  });

  it('delay the release after a term, up to a timeout', async () => {
    const fixture = new ElectionFixture();
    const first = await fixture.member(FAST);
    const gate = new Gate();
    first.leaders.listen({ site: 'Slow', group: 'default', when: 'deposed', call: () => gate.opened });
    await fixture.clock.settle();
    const [second] = (await candidates(fixture, 1)) as [Member];
    const resigned = first.leaders.resign();
    await fixture.clock.advance(500);
    expect([first.leaders.isLeader(), second.leaders.isLeader()]).toEqual([false, false]);
    gate.open();
    await resigned;
    await fixture.clock.settle();
    expect(second.leaders.isLeader()).toBe(true);

    // this time it never ends
    const hanging = await fixture.member(FAST);
    hanging.leaders.listen({
      site: 'Hanging',
      group: 'default',
      when: 'deposed',
      call: () => new Gate().opened,
    });
    await fixture.shutDown(first);
    await fixture.shutDown(second);
    await fixture.until(() => hanging.leaders.isLeader(), 1_000);
    const startMs = fixture.clock.now();
    const end = hanging.leaders.resign();
    await fixture.until(() => !hanging.leaders.isLeader(), 10);
    await fixture.clock.advance(1_000);
    await end;
    expect(fixture.clock.now() - startMs).toBeLessThanOrEqual(1_010);
  });

  it('run in the scope of the term and are awaited', async () => {
    const fixture = new ElectionFixture();
    const [first, second] = (await candidates(fixture, 2)) as [Member, Member];
    const seen: unknown[] = [];
    const gate = new Gate();
    const job = first.leaders.wrap(async () => {
      const lease = currentLease();
      seen.push(lease?.fence);
      await new Promise<void>((resolve) => {
        lease?.signal.addEventListener('abort', () => resolve());
      });
      seen.push(second.leaders.isLeader(), lease?.held);
      expect(() => lease?.assertHeld()).toThrow(NotLeaderError);
      await gate.opened;
    });
    const term = first.leaders.term();
    const running = job();
    const resigned = first.leaders.resign();
    await fixture.clock.advance(400);
    expect([first.leaders.isLeader(), second.leaders.isLeader()]).toEqual([false, false]);
    gate.open();
    await resigned;
    await running;
    await fixture.clock.settle();
    // notified while the lock is still held
    expect(seen).toEqual([term, false, true]);
    expect(second.leaders.isLeader()).toBe(true);
  });

  it('are notified once per term end, whatever its cause', async () => {
    const fixture = new ElectionFixture();
    const [first, second] = (await candidates(fixture, 2)) as [Member, Member];
    const lines = recordEvents(first);
    const [loss] = [first.leaders.assertLeader()];
    void first.leaders.resign();
    void first.leaders.resign();
    await second.locks.forceRelease('leader:default');
    await fixture.clock.advance(100);
    expect(lines).toEqual([`deposed ${loss.term}`]);
  });
});

describe('the observed leader', () => {
  it('reaches late subscribers on candidates, observers and the leader', async () => {
    const fixture = new ElectionFixture();
    const first = await fixture.member({ ...FAST, address: 'http://10.0.0.1:3000' });
    first.leaders.isLeader();
    await fixture.clock.settle();
    const leader = {
      group: 'default',
      identity: 'replica-1',
      address: 'http://10.0.0.1:3000',
      term: first.leaders.term(),
    };
    const [candidate] = (await candidates(fixture, 1)) as [Member];
    const observer = await fixture.member({ candidate: false });
    for (const { leaders } of [first, candidate, observer]) {
      expect(await leaders.whoLeads()).toEqual(leader);
      const seen: unknown[] = [];
      const subscription = leaders.leader$().subscribe((now) => void seen.push(now));
      await fixture.clock.settle();
      expect(seen).toEqual([leader]);
      // further subscribers get it immediately
      const late: unknown[] = [];
      leaders
        .leader$()
        .subscribe((now) => void late.push(now))
        .unsubscribe();
      expect(late).toEqual([leader]);
      subscription.unsubscribe();
    }
    expect(observer.leaders.isLeader()).toBe(false);
    expect(await first.leaders.whoLeads('nobody')).toBeNull();
  });

  it("is null while lockDelay blocks a dead leader's key", async () => {
    const fixture = new ElectionFixture();
    const first = await fixture.member(FAST, 'first', '10s');
    const observer = await fixture.member({ candidate: false }, 'observer', '10s');
    first.leaders.isLeader();
    await fixture.clock.settle();
    expect(await observer.leaders.whoLeads()).toMatchObject({ identity: 'first' });
    fixture.cutOff(first);
    await fixture.clock.advance(3_000);
    expect(await observer.leaders.whoLeads()).toBeNull();
    fixture.heal(first);
    await fixture.clock.advance(12_000);
    expect(await observer.leaders.whoLeads()).toMatchObject({ identity: 'first' });
  });

  it('is emitted within one retry of each change', async () => {
    const fixture = new ElectionFixture();
    const [first, second] = (await candidates(fixture, 2)) as [Member, Member];
    const observer = await fixture.member({ ...FAST, candidate: false });
    const seen: (string | undefined)[] = [];
    observer.leaders.leader$().subscribe((leader) => void seen.push(leader?.identity));
    await fixture.clock.settle();
    await first.leaders.resign();
    await fixture.clock.advance(450);
    expect(seen).toEqual(['replica-1', 'replica-2']);
    // an unresponsive server gives no information about the leader
    observer.backend.plan = () => 'before';
    await fixture.clock.advance(5_000);
    await second.leaders.resign();
    await fixture.clock.advance(5_000);
    expect(seen).toEqual(['replica-1', 'replica-2']);
    fixture.heal(observer);
    await fixture.clock.advance(1_000);
    expect(seen).toEqual(['replica-1', 'replica-2', 'replica-1']);
  });

  it('survives a throwing listener, and completes at shutdown, also for later subscribers', async () => {
    const fixture = new ElectionFixture();
    const [first] = (await candidates(fixture, 1)) as [Member];
    const seen: unknown[] = [];
    first.leaders.leader$().subscribe(() => {
      throw new Error('of a listener');
    });
    first.leaders.leader$().subscribe((leader) => void seen.push(leader?.identity));
    await fixture.clock.settle();
    await fixture.shutDown(first);
    let ends = 0;
    for (const group of ['default', 'another'])
      first.leaders.leader$(group).subscribe({ complete: () => ends++ });
    await fixture.clock.advance(2_000);
    expect([seen.at(0), ends]).toEqual(['replica-1', 2]);
  });

  it('is polled no more often than needed', async () => {
    const fixture = new ElectionFixture();
    const observer = await fixture.member({ ...FAST, candidate: false });
    for (let index = 0; index < 10; index++) observer.leaders.leader$().subscribe();
    await fixture.clock.advance(4_000);
    const asked = observer.backend.calls.filter(({ method }) => method === 'inspect').length;
    expect(asked).toBeGreaterThan(5);
    expect(asked).toBeLessThan(30);
  });
});

describe('waiting for leadership', () => {
  it('ends on election, abort or shutdown', async () => {
    const fixture = new ElectionFixture();
    const [first, second] = (await candidates(fixture, 2)) as [Member, Member];
    expect(await first.leaders.waitForLeadership()).toMatchObject({ term: first.leaders.term() });
    const abort = new AbortController();
    const aborted = failure(second.leaders.waitForLeadership({ signal: abort.signal }));
    const elected = second.leaders.waitForLeadership();
    abort.abort(new Error('enough'));
    expect(await aborted).toEqual(new Error('enough'));
    await first.leaders.resign();
    expect(await elected).toMatchObject({ group: 'default', term: second.leaders.term() });
    const third = await fixture.member(FAST);
    const closed = failure(third.leaders.waitForLeadership());
    await fixture.shutDown(third);
    expect(await closed).toBeInstanceOf(NotLeaderError);
    const wrong = { grp: 'reports' } as never;
    expect(await failure(second.leaders.waitForLeadership(wrong))).toMatchObject({
      message: 'There is no option "grp" of waitForLeadership; expected one of: group, signal.',
    });
  });
});

describe('a candidate', () => {
  /** Makes its first grant as old as after a slow response. */
  function ageFirstGrant({ backend }: Member, ageMs: number): void {
    const claim = backend.claim.bind(backend);
    jest.spyOn(backend, 'claim').mockImplementationOnce(async (request) => {
      const grant = (await claim(request)) as Grant;
      return { ...grant, sentAtMs: grant.sentAtMs - ageMs };
    });
  }

  it.each([
    ['the renew deadline', 2_500],
    ['the ttl', 3_500],
  ])(
    'does not lead with a grant that is older than %s, and runs a waiting call in the next term',
    async (_, ageMs) => {
      const fixture = new ElectionFixture();
      const member = await fixture.member(FAST);
      ageFirstGrant(member, ageMs);
      const events = recordEvents(member);
      const call = member.leaders.wrap(() => 'ran')();
      await fixture.clock.advance(1_000);
      expect([await call, events]).toEqual(['ran', [`elected ${member.leaders.term()}`]]);
    },
  );

  it('claims as a standby that needs its full ttl', async () => {
    const { backend, leaders } = await new ElectionFixture().member();
    const claim = jest.spyOn(backend, 'claim');
    await leaders.waitForLeadership();
    expect(claim.mock.calls).toMatchObject([[{ standby: true, firm: true }]]);
  });

  it('keeps leading with a renew deadline below a third of the ttl', async () => {
    const fixture = new ElectionFixture();
    const { leaders } = await fixture.member({ ttl: '30s', renewDeadline: '2s' });
    const { signal } = await leaders.waitForLeadership();
    await fixture.clock.advance(5_000);
    expect(signal.aborted).toBe(false);
  });

  it.each([
    [{}, true],
    [{ ttl: '15s' }, false],
    [{ renewDeadline: '10s' }, false],
  ] as const)('outlasts a failover only with default durations: %j', async (settings, staysLeader) => {
    const fixture = new ElectionFixture();
    fixture.traits = { failoverMs: 30_000 };
    const member = await fixture.member(settings);
    await member.leaders.waitForLeadership();
    fixture.cutOff(member);
    await fixture.clock.advance(11_000);
    expect(member.leaders.isLeader()).toBe(staysLeader);
  });

  it('lets a guarded request wait for the first election', async () => {
    const { leaders } = await new ElectionFixture().member();
    expect(await new LeaderGuard(leaders).canActivate(new ExecutionContextHost([]))).toBe(true);
  });

  it('keeps the signal in a copy of its leadership', async () => {
    const { leaders } = await new ElectionFixture().member();
    const copy = { ...(await leaders.waitForLeadership()) };
    await leaders.resign();
    expect(copy.signal.aborted).toBe(true);
  });

  it('stops waiting for a lock when its term ends', async () => {
    const fixture = new ElectionFixture();
    const { leaders, locks } = await fixture.member();
    await locks.acquire('k');
    const call = failure(leaders.wrap(() => locks.acquire('k', { wait: '1s' }))());
    await fixture.clock.settle();
    void leaders.resign();
    await fixture.clock.advance(1_000);
    expect(await call).toBeInstanceOf(NotLeaderError);
  });

  it('attributes the skip of a call to the shutdown that has ended its first election', async () => {
    const fixture = new ElectionFixture();
    const member = await fixture.member();
    fixture.cutOff(member);
    const call = member.leaders.wrap(() => 'ran')();
    await fixture.clock.settle();
    fixture.heal(member);
    await fixture.shutDown(member);
    expect(await call).toBeUndefined();
    expect(member.events.find(({ type }) => type === 'skipped')).toMatchObject({
      why: expect.stringMatching(/closing|shut/),
    });
  });

  it('starts no wrapped call while it shuts down as the leader', async () => {
    const { leaders, locks } = await new ElectionFixture().member();
    await leaders.waitForLeadership();
    const gate = new Gate();
    const running = leaders.wrap(() => gate.opened)();
    const closed = Promise.all([locks.onModuleDestroy(), leaders.onModuleDestroy()]);
    const late = leaders.wrap(() => 'ran')();
    gate.open();
    await Promise.all([running, closed]);
    expect(await late).toBeUndefined();
  });
});

describe('a follower', () => {
  async function start() {
    const fixture = new ElectionFixture();
    const [leader, follower] = (await candidates(fixture, 2)) as [Member, Member];
    return { fixture, leader, follower };
  }

  it('has no term to resign from', async () => {
    const { leaders } = (await start()).follower;
    expect([await leaders.resign(), await leaders.resign('unknown')]).toEqual([false, false]);
  });

  it("rejects a wrapped call with onFollower: 'throw'", async () => {
    const { leaders } = (await start()).follower;
    await expect(leaders.wrap(() => 'ran', 'default', { onFollower: 'throw' })()).rejects.toThrow(
      NotLeaderError,
    );
  });

  it('does not wait for the leadership with a signal that has aborted', async () => {
    const { leaders } = (await start()).follower;
    const signal = AbortSignal.abort();
    await expect(leaders.waitForLeadership({ signal })).rejects.toBe(signal.reason);
  });

  it('does not announce its predecessor again when a slow read returns', async () => {
    const { fixture, leader, follower } = await start();
    const gate = new Gate();
    const inspect = follower.backend.inspect.bind(follower.backend);
    follower.backend.inspect = (key) => inspect(key).finally(() => gate.opened);
    const seen: unknown[] = [];
    follower.leaders.leader$().subscribe((one) => seen.push(one?.identity));
    await fixture.clock.settle();
    await leader.leaders.resign();
    await follower.leaders.waitForLeadership();
    gate.open();
    await fixture.clock.settle();
    expect(seen).toEqual([follower.name]);
  });

  it('is announced to an observer as the next leader, after other subscribers have left', async () => {
    const { fixture, leader, follower } = await start();
    const changes = (await fixture.member(FAST)).leaders.leader$();
    await firstValueFrom(changes);
    await leader.leaders.resign();
    await fixture.clock.advance(1_000);
    const seen: unknown[] = [];
    changes.subscribe((one) => seen.push(one?.identity));
    await fixture.clock.settle();
    changes.subscribe().unsubscribe();
    await follower.leaders.resign();
    await fixture.clock.advance(1_000);
    expect(seen).toEqual([follower.name, leader.name]);
  });
});
