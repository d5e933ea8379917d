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
import { PendingReleases } from '../shared/pending-releases.js';
import { isCertificateError } from '../shared/connection/tls-error.js';
import { isRefusal, Said } from './client/etcd-failure.js';
import { isAboutSettings, stepFailed } from './etcd-error.js';
import type { ResolvedEtcdSettings } from './etcd-settings.js';
import { Parting } from './parting.js';
import { Site } from './site.js';

const HEALTH_LIMIT_MS = 1_000;

/** The owners who gave up of late: an owner comes from one process, though perhaps by several backends. */
const departed = new Departed();

/** Locks on etcd: an entry for each that holds or waits, and leases that end with the process. */
export class EtcdBackend implements LockBackend {
  readonly traits: BackendTraits = {
    name: 'etcd',
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    pollMs: 300,
    remote: true,
    // a call of gRPC is much work for this process: more at once keep its event loop from the renewals
    sideBySide: 32,
  };
  private readonly users = new BackendUsers('etcd');
  private readonly releases = new PendingReleases();
  private readonly where: { readonly servers: string; readonly folder: string };
  private site: Site | undefined;
  private starting: Promise<Site> | undefined;

  constructor(private readonly settings: ResolvedEtcdSettings) {
    const { addresses, folder } = settings;
    this.where = { servers: `etcd at ${addresses.join(', ')}`, folder };
  }

  async start(context: BackendContext): Promise<void> {
    this.users.add(context);
    try {
      this.starting ??= this.settings.diagnostics.connect(context, () =>
        this.begin(this.users.asOne(context)),
      );
      this.site = await this.starting;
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
    await this.step(`abandon ${quote(claim.key)}`, async ({ stakes, holdings }) => {
      const stake = stakes.find(claim) ?? stakes.ending(claim);
      if (!(await stake?.end())) await holdings.remove(claim);
    });
  }

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    if (grants.length === 0) return [];
    return this.step('renew', ({ holdings }) => holdings.renew(grants));
  }

  async stay(claims: readonly Claim[]): Promise<readonly boolean[]> {
    return this.step('refresh the wait queue entries', ({ stakes }) => stakes.stay(claims));
  }

  release(grant: Grant, lingerMs = 0, followed = false): Promise<'released' | 'gone'> {
    const { claim } = grant;
    return this.step(`release ${quote(claim.key)}`, ({ holdings }) => {
      const send = async (): Promise<'released' | 'gone'> =>
        (await holdings.release(grant, lingerMs)) ? 'released' : 'gone';
      return followed && claim.mode === 'exclusive' && lingerMs === 0
        ? this.releases.defer(claim, send)
        : send();
    });
  }

  inspect(key: string): Promise<LockSnapshot | null> {
    return this.step(`inspect ${quote(key)}`, ({ overview }) => overview.inspect(key));
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    const what = 'list the locks';
    const list = await this.step(what, async ({ overview }) => ({ next: overview.list(prefix) }));
    for (;;) {
      const { value, done } = await this.step(what, () => list.next.next());
      if (done) return;
      yield value;
    }
  }

  async evict(key: string): Promise<boolean> {
    const owners = await this.step(`force-release ${quote(key)}`, ({ overview }) => overview.evict(key));
    for (const owner of owners) this.users.doubt(owner);
    return owners.length > 0;
  }

  async nodes(limitMs = HEALTH_LIMIT_MS): Promise<readonly NodeHealth[]> {
    const error = 'The etcd backend is not running.';
    if (this.site) return this.site.health(limitMs);
    return this.settings.addresses.map((node) => ({ node, role: 'unknown', state: 'down', error }));
  }

  async stop(): Promise<void> {
    if (!this.users.leave()) return;
    this.releases.flush();
    const { site } = this;
    this.site = undefined;
    this.starting = undefined;
    await site?.stop();
  }

  private ask(claim: Claim): Promise<Grant | Place> {
    const what = `acquire ${quote(claim.key)}`;
    const parting = Parting.of(this.releases.takeFor(claim), this.site?.stakes);
    const answer = this.step(what, async ({ stakes }) => {
      assertPossible(claim);
      // what it had is being removed, by its name: that must not take away what it gets now
      await stakes
        .ending(claim)
        ?.end()
        .catch((error: unknown) => {
          throw stepFailed(this.where, what, error, true);
        });
      if (departed.hasAbandoned(claim, systemClock.now())) throw abandoned(claim);
      const stake = stakes.of(claim);
      try {
        return await stake.ask(parting);
      } catch (error) {
        const failure = stepFailed(this.where, what, error, stake.foothold.mayBeThere);
        if (!isRefusal(error, Said.noSpace) || stake.foothold.entry) throw failure;
        // etcd applies the write that exceeds its quota, so the claim is denied only once it is removed.
        const isRemoved = await stake.end().then(
          () => true,
          () => false,
        );
        throw isRemoved ? new BackendError(failure.message, 'denied', { cause: error }) : failure;
      }
    });
    return parting ? answer.finally(() => parting.end()) : answer;
  }

  private async step<T>(what: string, work: (site: Site) => Promise<T>): Promise<T> {
    const { site } = this;
    if (!site)
      throw new BackendError('The etcd backend is not running: call start() before using it.', 'denied');
    try {
      return await work(site);
    } catch (error) {
      throw stepFailed(this.where, what, error);
    }
  }

  private async begin(context: BackendContext): Promise<Site> {
    try {
      return await Site.open(this.settings, context, (claim) => this.ask(claim));
    } catch (error) {
      const { message, cause, certainty } = stepFailed(this.where, 'accept the connection', error);
      // whatever else is wrong may be put right while the service waits for it
      const isFinal = error instanceof BackendError ? certainty === 'denied' : isAboutSettings(error);
      const isUntrusted = this.settings.addresses.length === 1 && isCertificateError(message);
      throw new BackendError(message, isFinal || isUntrusted ? 'denied' : 'unknown', { cause });
    }
  }
}
