import type { Claim } from '../../../lib/spi/lock-backend.js';
import { Delegate } from './delegate.js';
import { mutant, type Mutant } from './mutant.js';

const MODES = ['exclusive', 'shared', 'permits'];

class NeverRequestsRetry extends Delegate {
  protected override async showLife(claims: readonly Claim[]): Promise<readonly boolean[]> {
    return (await super.showLife(claims)).map(() => false);
  }
}

class AlwaysRequestsRetry extends Delegate {
  protected override async showLife(claims: readonly Claim[]): Promise<readonly boolean[]> {
    const answers = await super.showLife(claims);
    return answers.map(() => answers.includes(true));
  }
}

class DropsHeartbeats extends Delegate {
  protected override async showLife(claims: readonly Claim[]): Promise<readonly boolean[]> {
    const snapshots = await Promise.all(claims.map(({ key }) => this.inner.inspect(key)));
    return snapshots.map((snapshot) => snapshot === null || snapshot.holders.length === 0);
  }
}

class HeartbeatsOnlyFirstClaim extends Delegate {
  protected override async showLife(claims: readonly Claim[]): Promise<readonly boolean[]> {
    const [answer = true] = await super.showLife(claims.slice(0, 1));
    return claims.map(() => answer);
  }
}

class ClaimsInstead extends Delegate {
  protected override async showLife(claims: readonly Claim[]): Promise<readonly boolean[]> {
    const answers = claims.map((claim) => this.inner.claim(claim).catch(() => undefined));
    return (await Promise.all(answers)).map((answer) => answer !== undefined && 'fence' in answer);
  }
}

function inAllModes(id: string): string[] {
  return MODES.map((mode) => `${id}/${mode}`);
}

export const stayMutants: readonly Mutant[] = [
  mutant(
    'heartbeats never request a retry',
    [...inAllModes('stay-free'), ...inAllModes('stay-expiry'), 'stay-lost', 'stay-dead-head'],
    (inner) => new NeverRequestsRetry(inner),
  ),
  mutant(
    'heartbeats request a retry from all waiters',
    inAllModes('stay-free'),
    (inner) => new AlwaysRequestsRetry(inner),
  ),
  mutant('heartbeats are dropped', inAllModes('stay-keeps'), (inner) => new DropsHeartbeats(inner)),
  mutant(
    'a heartbeat covers only the first claim of a batch',
    inAllModes('stay-keeps'),
    (inner) => new HeartbeatsOnlyFirstClaim(inner),
  ),
  mutant(
    'a heartbeat acquires the key or creates a queue entry',
    [...inAllModes('stay-free'), 'stay-lost'],
    (inner) => new ClaimsInstead(inner),
  ),
];
