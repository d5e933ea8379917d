import type { LockBackend, NodeHealth } from '../../spi/lock-backend.js';
import type { Clock } from '../../common/clock.js';
import { durationMs, type Duration } from '../../common/duration.js';
import { LockConfigurationError, show } from '../../common/errors.js';
import { settledWithin } from '../../common/timeouts.js';
import { refuseUnknown } from '../options.js';
import { outcomeOf } from '../outcome.js';
import type { RequestMonitor } from './request-monitor.js';

/** Health check options. */
export interface HealthOptions {
  /** Reports `down` after this time. 10 ms to 1 minute; default '800ms', below the usual 1 s probe timeout. */
  readonly timeout?: Duration;
  /** How long a result is cached. The servers are queried at most once in this time. Default '1s'. */
  readonly maxAge?: Duration;
  /** `ping` (default) queries each server's status. `lock` also acquires and releases a lock. */
  readonly probe?: 'ping' | 'lock';
}

/** The state of the locks of one service. */
export interface LockHealth {
  /**
   * `up`: healthy. `degraded`: a server is down, or some requests or a feature keep failing. `down`: locks fail or
   * the state is unknown.
   */
  readonly status: 'up' | 'degraded' | 'down';
  /** The name of the backend. */
  readonly backend: string;
  /** The status of each server. */
  readonly nodes: readonly NodeHealth[];
  /** Duration of the check in milliseconds. */
  readonly latencyMs: number;
  /** A description of the problem; absent when the status is `up`. */
  readonly error?: string;
}

type Probe = 'ping' | 'lock';

interface Terms {
  readonly timeoutMs: number;
  readonly maxAgeMs: number;
  readonly probe: Probe;
}

/** One question to the servers, and all who wait for its answer. */
interface Question {
  readonly askedAtMs: number;
  readonly answer: Promise<LockHealth>;
  isAnswered: boolean;
}

/** What a check needs of its service. */
export interface HealthHost {
  readonly clock: Clock;
  readonly backend: LockBackend;
  readonly requests: RequestMonitor;
  /** Why there is nothing to be asked; undefined when it runs. */
  obstacle(): string | undefined;
  /** The problems that features have reported. */
  problems(): readonly string[];
  /** Takes a lock and gives it back; rejects when that is not possible. */
  tryLock(): Promise<void>;
  /** What was found out about the servers. */
  seen(nodes: readonly NodeHealth[]): void;
}

const NAMES: ReadonlySet<string> = new Set(['timeout', 'maxAge', 'probe']);
const TIMEOUT = { minMs: 10, maxMs: 60_000 };
const MAX_AGE = { minMs: 0, maxMs: 3_600_000 };
/** Of the time-out; what is left is for putting the answer together, so that one silent server spoils no answer. */
const SHARE_OF_SERVERS = 0.85;

/** Asks the servers of one service how they are, once for all who ask at about the same time. */
export class Health {
  private readonly latest = new Map<Probe, Question>();
  private probing: Promise<void> | undefined;
  private probedAtMs = -Infinity;

  constructor(private readonly host: HealthHost) {}

  /**
   * Never rejects for what is wrong with the servers.
   *
   * @throws LockConfigurationError when an option is wrong
   */
  async check(options: HealthOptions = {}): Promise<LockHealth> {
    const { clock, requests } = this.host;
    const { timeoutMs, maxAgeMs } = termsOf(options);
    const endMs = clock.now() + timeoutMs * SHARE_OF_SERVERS;
    const servers = await this.checkServers(options);
    if (servers.status === 'down') return withProblems(servers, this.host.problems());
    // A slow probe continues in the background and decides a later check.
    const probing = requests.trouble && this.probe(maxAgeMs);
    if (probing) await settledWithin(clock, Math.max(0, endMs - clock.now()), probing);
    const { trouble } = requests;
    const health = withProblems(servers, [...(trouble ? [trouble.reason] : []), ...this.host.problems()]);
    return trouble?.isDown ? { ...health, status: 'down' } : health;
  }

  /** Like {@link check}, but ignores recent requests and features. */
  async checkServers(options: HealthOptions): Promise<LockHealth> {
    const terms = termsOf(options);
    const obstacle = this.host.obstacle();
    if (obstacle !== undefined) return this.down(obstacle, 0);
    const { clock } = this.host;
    const startMs = clock.now();
    const { answer } = this.questionFor(terms, startMs);
    // whoever joins may have less time than whoever asked
    const outcome = await outcomeOf(clock, terms.timeoutMs, () => answer);
    if (outcome.ok) return outcome.value;
    return this.down(unanswered(terms.timeoutMs), clock.now() - startMs);
  }

  /** Acquires a private key, one at a time and at most once per `maxAgeMs`. Never rejects. */
  private probe(maxAgeMs: number): Promise<void> | undefined {
    const { clock, requests } = this.host;
    if (this.probing || clock.now() - this.probedAtMs < maxAgeMs) return this.probing;
    this.probedAtMs = clock.now();
    this.probing = this.host
      .tryLock()
      .then(
        () => requests.probeSucceeded(),
        () => requests.sawOutage('probe'),
      )
      .finally(() => (this.probing = undefined));
    return this.probing;
  }

  private questionFor(terms: Terms, nowMs: number): Question {
    const latest = this.latest.get(terms.probe);
    if (latest && (!latest.isAnswered || nowMs - latest.askedAtMs < terms.maxAgeMs)) return latest;
    const question: Question = { askedAtMs: nowMs, answer: this.ask(terms, nowMs), isAnswered: false };
    this.latest.set(terms.probe, question);
    void question.answer.then(({ status }) => {
      question.isAnswered = true;
      if (status === 'down') this.host.requests.sawOutage('servers');
    });
    return question;
  }

  private async ask({ probe, timeoutMs }: Terms, askedAtMs: number): Promise<LockHealth> {
    const { clock, backend } = this.host;
    const limitMs = Math.ceil(timeoutMs * SHARE_OF_SERVERS);
    const [seen, locked] = await Promise.all([
      outcomeOf(clock, timeoutMs, async () => backend.nodes(limitMs)),
      probe === 'lock' ? outcomeOf(clock, timeoutMs, () => this.host.tryLock()) : undefined,
    ]);
    const latencyMs = clock.now() - askedAtMs;
    if (!seen.ok) return this.down(sentence(`Could not query the servers: ${seen.error.message}`), latencyMs);
    const nodes = seen.value;
    if (!isList(nodes))
      return this.down(`The backend reported ${show(nodes)} as its server list.`, latencyMs);
    this.host.seen(nodes);
    if (locked && !locked.ok) return this.down(sentence(locked.error.message), latencyMs, nodes);
    return { backend: backend.traits.name, nodes, latencyMs, ...verdictOn(nodes) };
  }

  private down(error: string, latencyMs: number, nodes: readonly NodeHealth[] = []): LockHealth {
    return { status: 'down', backend: this.host.backend.traits.name, nodes, latencyMs, error };
  }
}

/** Adds the reasons and lowers `up` to `degraded`. */
function withProblems(health: LockHealth, problems: readonly string[]): LockHealth {
  if (problems.length === 0) return health;
  const reasons = health.error === undefined ? problems : [health.error, ...problems];
  const status = health.status === 'up' ? 'degraded' : health.status;
  return { ...health, status, error: reasons.map(sentence).join(' ') };
}

function termsOf(options: HealthOptions): Terms {
  refuseUnknown('option of health', options, NAMES);
  const { timeout = 800, maxAge = 1_000, probe = 'ping' } = options;
  if (probe !== 'ping' && probe !== 'lock') {
    throw new LockConfigurationError(`probe is ${show(probe)}; expected 'ping' or 'lock'.`);
  }
  return {
    timeoutMs: durationMs('timeout', timeout, TIMEOUT),
    maxAgeMs: durationMs('maxAge', maxAge, MAX_AGE),
    probe,
  };
}

/**
 * Up with all, degraded with a majority of those that are needed, else down. Were a Sentinel that is away enough for that,
 * it would take every replica of an application out of service.
 */
function verdictOn(nodes: readonly NodeHealth[]): Pick<LockHealth, 'status' | 'error'> {
  const needed = nodes.filter(({ spare }) => spare !== true);
  const missing = nodes.filter(({ state }) => state !== 'up');
  if (nodes.length > 0 && missing.length === 0) return { status: 'up' };
  const isDown = needed.filter(({ state }) => state === 'up').length * 2 <= needed.length;
  return { status: isDown ? 'down' : 'degraded', error: whatIsMissing(nodes, missing) };
}

function whatIsMissing(nodes: readonly NodeHealth[], missing: readonly NodeHealth[]): string {
  if (nodes.length === 0) return 'The backend reported no servers.';
  const list = missing.map(({ node, role, error = 'it is down' }) => `${node} (${role}): ${error}`);
  const count = `${missing.length} of ${nodes.length} ${nodes.length === 1 ? 'server is' : 'servers are'}`;
  return sentence(nodes.length === 1 ? (list[0] ?? '') : `${count} down. ${list.join('; ')}`);
}

function unanswered(timeoutMs: number): string {
  return `The health check timed out after ${Math.round(timeoutMs)} ms.`;
}

function sentence(text: string): string {
  return /[.!?]$/.test(text) ? text : `${text}.`;
}

/** Backends may be anybody's. */
function isList(nodes: unknown): nodes is readonly NodeHealth[] {
  return Array.isArray(nodes) && nodes.every((node) => typeof node === 'object' && node !== null);
}
