import { expect, it } from '@jest/globals';
import { deadlineOf } from '../../../lib/core/lease/held-lock.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { Random } from '../../models/simulator/random.js';
import { SimulatedQuorum, type SimulatedClient } from '../../support/backends/simulated-quorum.js';

const TTL_MS = 1_000;
const RUNS = 60;
const STEPS = 600;

interface Hold {
  readonly grant: Grant;
  untilMs: number;
}

/** Three clients contend for one lock under random node and network faults. */
class Simulation {
  readonly faults: string[] = [];
  grants = 0;
  /** Grants that arrived by direct handoff. */
  takenOver = 0;
  private readonly clock = new ManualClock();
  private readonly quorum: SimulatedQuorum;
  private readonly holds = new Map<LockBackend, Hold>();
  private readonly busy = new Set<LockBackend>();
  private lastFence = 0n;
  private owners = 0;

  /** @param abstainsForMs length of the restart quarantine */
  constructor(
    private readonly random: Random,
    private readonly size: number,
    private readonly abstainsForMs: number,
  ) {
    this.quorum = new SimulatedQuorum(this.clock, size);
    for (const node of this.quorum.nodes) node.skewMs = random.between(0, 1_000);
  }

  async run(): Promise<this> {
    const connect = (): Promise<SimulatedClient> => this.quorum.connect();
    const clients = [await connect(), await connect(), await connect()] as const;
    for (let step = 0; step < STEPS && this.faults.length === 0; step++) {
      const client = this.random.pick(clients);
      const { backend } = client;
      if (this.random.chance(0.5)) await this.disturb(client);
      else if (!this.busy.has(backend)) {
        this.busy.add(backend);
        void this.act(backend).finally(() => this.busy.delete(backend));
      }
      if (this.random.chance(0.7)) await this.clock.settle();
    }
    return this;
  }

  private async disturb({ connections }: SimulatedClient): Promise<void> {
    const link = connections[this.random.integer(0, this.size - 1)]!;
    const dice = this.random.integer(0, 99);
    if (this.random.chance(0.1)) link.holdMessages();
    else if (this.random.chance(0.3)) link.releaseMessages();
    if (dice < 5) link.freeze();
    else if (dice < 25) link.thaw();
    else if (dice < 30) link.holdResponses();
    else if (dice < 45) link.releaseResponses();
    else if (dice < 60) link.isDown = dice < 49;
    else if (dice < 61)
      this.quorum.nodes[this.random.integer(0, this.size - 1)]!.restartEmpty(this.abstainsForMs);
    else if (dice < 63) this.clock.skip(this.random.integer(0, TTL_MS));
    else await this.clock.advance(this.random.integer(0, 59));
  }

  private async act(backend: LockBackend): Promise<void> {
    const hold = this.holds.get(backend);
    if (!hold) return this.claim(backend);
    const { grant } = hold;
    if (hold.untilMs > this.clock.now() && this.random.chance(0.7)) return this.renew(backend, hold);
    this.holds.delete(backend);
    const isFollowed = this.random.chance(0.5);
    const released = backend.release(grant, 0, isFollowed);
    // In the same tick, so that the release and the claim can be merged.
    const next = isFollowed ? this.claim(backend) : undefined;
    await released.catch(() => backend.abandon(grant.claim).catch(() => undefined));
    await next;
  }

  private async claim(backend: LockBackend): Promise<void> {
    const owner = `owner-${++this.owners}`;
    const queue = this.random.chance(0.5);
    const claim: Claim = { key: 'seat', owner, mode: 'exclusive', take: 1, of: 1, ttlMs: TTL_MS, queue };
    try {
      let answer = await backend.claim(claim);
      for (let more = 0; more < 3 && !isGrant(answer); more++) {
        const place = answer;
        if (queue) await this.hintFor(place);
        const given = place.takeOver?.();
        if (given) this.takenOver++;
        answer = given ?? (await place.retry());
      }
      if (isGrant(answer) && this.take(backend, answer)) return;
    } catch {
      // given up below
    }
    await backend.abandon(claim).catch(() => undefined);
  }

  private hintFor(place: PendingClaim): Promise<void> {
    return new Promise((resolve) => {
      place.onHint(resolve);
      this.clock.setTimer(resolve, this.random.integer(1, 400));
    });
  }

  private take(backend: LockBackend, grant: Grant): boolean {
    const untilMs = deadlineOf(grant.sentAtMs, TTL_MS);
    const nowMs = this.clock.now();
    if (nowMs >= untilMs) return false;
    this.grants++;
    const other = [...this.holds.values()].find((hold) => hold.untilMs > nowMs);
    if (other) this.faults.push(`${other.grant.claim.owner} and ${grant.claim.owner} hold it`);
    if (grant.fence <= this.lastFence) this.faults.push(`${grant.fence} came after ${this.lastFence}`);
    this.lastFence = grant.fence;
    this.holds.set(backend, { grant, untilMs });
    return true;
  }

  private async renew(backend: LockBackend, hold: Hold): Promise<void> {
    const sentAtMs = this.clock.now();
    const [answer] = await backend.renew([hold.grant]).catch(() => ['unknown']);
    if (this.clock.now() >= hold.untilMs) return;
    if (answer === 'renewed') hold.untilMs = deadlineOf(sentAtMs, TTL_MS);
    if (answer === 'gone') hold.untilMs = -Infinity;
  }
}

async function runAll(
  size: number,
  abstainsForMs: number,
): Promise<{ faults: string[]; grants: number; takenOver: number }> {
  const faults: string[] = [];
  let grants = 0;
  let takenOver = 0;
  for (let seed = 1; seed <= RUNS; seed++) {
    const simulation = await new Simulation(new Random(seed), size, abstainsForMs).run();
    grants += simulation.grants;
    takenOver += simulation.takenOver;
    faults.push(...simulation.faults.map((fault) => `play ${seed}: ${fault}`));
  }
  return { faults, grants, takenOver };
}

it.each([3, 5])(
  'keeps mutual exclusion and increasing tokens under random faults on %d nodes',
  async (size) => {
    const { faults, grants, takenOver } = await runAll(size, TTL_MS);
    expect(faults).toEqual([]);
    expect(grants).toBeGreaterThan(RUNS);
    expect(takenOver).toBeGreaterThan(RUNS);
  },
);

it('violates them without the restart quarantine', async () => {
  const { faults } = await runAll(3, 0);
  expect(faults).not.toEqual([]);
});
