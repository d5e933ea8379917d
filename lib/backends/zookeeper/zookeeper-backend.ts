import { BackendError } from '../../spi/backend-error.js';
import { systemClock } from '../../common/clock.js';
import { quote } from '../../common/errors.js';
import type {
  BackendContext,
  BackendTraits,
  Claim,
  Grant,
  LockBackend,
  LockSnapshot,
  NodeHealth,
  Place,
  RenewOutcome,
} from '../../spi/lock-backend.js';
import { BackendUsers } from '../shared/backend-users.js';
import { abandoned, assertPossible } from '../shared/denied-claim.js';
import { Departed } from '../shared/departed.js';
import { isCertificateError } from '../shared/connection/tls-error.js';
import { nameOf } from './client/session.js';
import { Code, isRefusal } from './client/zookeeper-failure.js';
import { healthOf } from './server-words.js';
import { Visits, type Visit } from './visits.js';
import { stepFailed } from './zookeeper-error.js';
import type { ResolvedZookeeperSettings } from './zookeeper-settings.js';

const POLL_MS = 300;
const HEALTH_LIMIT_MS = 1_000;

const SEQUENTIAL: BackendTraits = {
  name: 'zookeeper',
  modes: ['exclusive', 'shared', 'permits'],
  fence: 'strict',
  wakeUp: 'queue',
  pollMs: POLL_MS,
  remote: true,
};
const SIMPLE: BackendTraits = {
  ...SEQUENTIAL,
  modes: ['exclusive'],
  whyNoOthers: 'The simple recipe uses one node per key; use the sequential recipe for other modes.',
  wakeUp: 'notify',
};

/**
 * The owners who gave up of late. An owner comes from one process, and within a session nothing overtakes anything; what is
 * left are claims by another session of this process.
 */
const departed = new Departed();

/** Locks on ZooKeeper: a node for each that holds or waits, and sessions that end with the process. */
export class ZookeeperBackend implements LockBackend {
  readonly traits: BackendTraits;
  private readonly users = new BackendUsers('zookeeper');
  private readonly where: { readonly servers: string; readonly folder: string };
  private visits: Visits | undefined;
  private starting: Promise<Visits> | undefined;

  constructor(private readonly settings: ResolvedZookeeperSettings) {
    const { hosts, folder, recipe } = settings;
    this.traits = recipe === 'simple' ? SIMPLE : SEQUENTIAL;
    this.where = { servers: `ZooKeeper at ${hosts.map(nameOf).join(', ')}`, folder };
  }

  async start(context: BackendContext): Promise<void> {
    this.users.add(context);
    try {
      this.starting ??= this.settings.diagnostics.connect(context, () =>
        this.begin(this.users.asOne(context)),
      );
      this.visits = await this.starting;
    } catch (error) {
      this.starting = undefined;
      this.users.leave();
      throw error;
    }
  }

  claim(claim: Claim): Promise<Grant | Place> {
    return this.ask(claim);
  }

  async abandon(claim: Claim): Promise<void> {
    departed.markAbandoned(claim, systemClock.now());
    await this.step(`abandon ${quote(claim.key)}`, async (visits) => {
      const stake = visits.of(claim)?.stakes.find(claim);
      if (stake) await stake.end();
      else await (await visits.some()).holdings.remove(claim);
    });
  }

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    if (grants.length === 0) return [];
    return this.step('renew', async (visits) => {
      const outcomes = grants.map((): RenewOutcome => 'unknown');
      const parts = await partsOf(visits, grants);
      const renewals = [...parts].map(async ([{ holdings }, part]) => {
        const answers = await holdings.renew(
          part.map(({ grant }) => grant),
          ({ claim }) => visits.isTooLong(claim.ttlMs),
        );
        for (const [at, { nth, leave }] of part.entries()) {
          const outcome = answers[at] ?? 'unknown';
          outcomes[nth] = outcome;
          if (outcome === 'renewed') leave?.();
        }
      });
      await Promise.all(renewals);
      return outcomes;
    });
  }

  async stay(claims: readonly Claim[]): Promise<readonly boolean[]> {
    return this.step('refresh the wait queue entries', async (visits) =>
      claims.map((claim) => visits.of(claim)?.stakes.find(claim)?.stay() ?? true),
    );
  }

  async release(grant: Grant, lingerMs = 0): Promise<'released' | 'gone'> {
    const { claim } = grant;
    const wasHeld = await this.step(`release ${quote(claim.key)}`, async (visits) => {
      const { stakes, holdings } = visits.of(claim) ?? (await visits.some());
      const stake = stakes.find(claim);
      if (stake?.held === undefined) return holdings.release(grant, lingerMs);
      if (lingerMs === 0) return (await stake.end()) || holdings.release(grant, 0);
      const name = await stake.linger(lingerMs);
      if (name === undefined) return holdings.release(grant, lingerMs);
      stakes.linger(claim.key, name, lingerMs);
      return true;
    });
    return wasHeld ? 'released' : 'gone';
  }

  inspect(key: string): Promise<LockSnapshot | null> {
    return this.step(`inspect ${quote(key)}`, async (visits) => (await visits.some()).overview.inspect(key));
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    const what = 'list the locks';
    const { overview } = await this.step(what, (visits) => visits.some());
    const list = overview.list(prefix);
    for (;;) {
      const { value, done } = await this.step(what, () => list.next());
      if (done) return;
      yield value;
    }
  }

  async evict(key: string): Promise<boolean> {
    const evict = async (visits: Visits): Promise<string[]> => (await visits.some()).overview.evict(key);
    const owners = await this.step(`force-release ${quote(key)}`, evict);
    for (const owner of owners) this.users.doubt(owner);
    return owners.length > 0;
  }

  async nodes(limitMs = HEALTH_LIMIT_MS): Promise<readonly NodeHealth[]> {
    const { hosts, tls } = this.settings;
    const clock = this.users.first?.clock;
    const error = 'The ZooKeeper backend is not running.';
    if (!clock) return hosts.map((host) => ({ node: nameOf(host), role: 'unknown', state: 'down', error }));
    const connected = this.visits?.hosts.map(nameOf) ?? [];
    const way = { clock, tls, login: undefined };
    return Promise.all(hosts.map((host) => healthOf(host, way, limitMs, connected.includes(nameOf(host)))));
  }

  async stop(): Promise<void> {
    if (!this.users.leave()) return;
    const { visits } = this;
    this.visits = undefined;
    this.starting = undefined;
    await visits?.stop();
  }

  /** One step of a claim, by whatever session there is for it now. */
  private ask(claim: Claim): Promise<Grant | Place> {
    const what = `acquire ${quote(claim.key)}`;
    return this.step(what, async (visits) => {
      assertPossible(claim);
      const { modes, whyNoOthers = '' } = this.traits;
      if (!modes.includes(claim.mode))
        throw new BackendError(`This backend does not support ${claim.mode} locks. ${whyNoOthers}`, 'denied');
      let { stakes } = visits.of(claim) ?? (await visits.for(claim.ttlMs));
      while (!stakes.accepts(claim)) ({ stakes } = await visits.for(claim.ttlMs));
      if (departed.hasAbandoned(claim, systemClock.now())) throw abandoned(claim);
      const stake = stakes.of(claim);
      try {
        return await stake.ask(visits.isTooLong(claim.ttlMs));
      } catch (error) {
        throw stepFailed(this.where, what, error, stake.hasNode);
      }
    });
  }

  private async step<T>(what: string, work: (visits: Visits) => Promise<T>): Promise<T> {
    const { visits } = this;
    if (!visits)
      throw new BackendError('The ZooKeeper backend is not running: call start() before using it.', 'denied');
    try {
      return await work(visits);
    } catch (error) {
      throw stepFailed(this.where, what, error);
    }
  }

  private async begin(context: BackendContext): Promise<Visits> {
    const visits = new Visits(this.settings, context, (claim) => this.ask(claim));
    try {
      await visits.start();
      return visits;
    } catch (error) {
      void visits.stop();
      const { message, cause } = stepFailed(this.where, 'open a session', error);
      // whatever else is wrong may be put right while the service waits for it
      const isAboutSettings = [Code.noAuth, Code.authFailed, Code.noNode].some((code) =>
        isRefusal(error, code),
      );
      const isUntrusted = this.settings.hosts.length === 1 && isCertificateError(message);
      throw new BackendError(message, isAboutSettings || isUntrusted ? 'denied' : 'unknown', { cause });
    }
  }
}

interface Renewal {
  readonly nth: number;
  readonly grant: Grant;
  /** When it has moved to another session. */
  readonly leave: (() => void) | undefined;
}

/** Each lease stays where it is, unless it is to last longer than its session. */
async function partsOf(visits: Visits, grants: readonly Grant[]): Promise<Map<Visit, Renewal[]>> {
  const parts = new Map<Visit, Renewal[]>();
  for (const [nth, grant] of grants.entries()) {
    const { claim } = grant;
    const home = visits.of(claim);
    const stake = home?.stakes.find(claim);
    const stays = home !== undefined && visits.allows(home, claim.ttlMs);
    const visit = stays ? home : await visits.for(claim.ttlMs);
    const leave = home && stake && visit !== home ? () => home.stakes.forget(stake) : undefined;
    const part = parts.get(visit);
    if (part) part.push({ nth, grant, leave });
    else parts.set(visit, [{ nth, grant, leave }]);
  }
  return parts;
}
