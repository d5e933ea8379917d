import type { CutKind, OutageProxy, TrafficStep } from '../../support/network/outage-proxy.js';
import type { Choices } from './choices.js';
import type { Victim } from './instance.js';
import type { RunContext } from './run-context.js';

/** The manual's limit for the recovery after a stall. */
const RECOVERY_MS = 15_000;
/** A cut begins after this time if the traffic that it waits for does not occur. */
const TRIGGER_LIMIT_MS = 3_000;
/** A faster grant was not retried, because no cut is shorter. */
const MIN_RETRIED_MS = 50;

const KINDS = [
  'reset',
  'reset',
  'reset',
  'refusal',
  'late-reset',
  'stall',
  'request-stall',
  'reply-stall',
  'black-hole',
  'dead-end',
] as const satisfies CutKind[];

/** When a cut begins. A request that is cut `before-reply` has been executed. */
type Moment =
  | 'at-once'
  | 'before-request'
  | 'before-reply'
  | 'after-reply'
  | 'on-connect'
  | 'in-login'
  | 'on-grant';

const FIRST_MOMENTS = [
  'at-once',
  'before-request',
  'before-request',
  'before-reply',
  'before-reply',
  'after-reply',
] as const satisfies Moment[];

/** After a cut, a client reconnects and its retries succeed. The next cut aims at those steps. */
const NEXT_MOMENTS = [
  'at-once',
  'on-connect',
  'in-login',
  'in-login',
  'before-reply',
  'on-grant',
  'on-grant',
  'on-grant',
  'on-grant',
] as const satisfies Moment[];

type Trigger = (step: TrafficStep, connection: object) => boolean;

/** Cuts the network of one victim at random until the run ends, and checks that the victim recovers. */
export class CutScheduler {
  private readonly choices: Choices;

  constructor(
    private readonly context: RunContext,
    private readonly victim: Victim,
  ) {
    this.choices = context.choices(`${victim.name} cuts`);
  }

  async run(): Promise<void> {
    const { choices, context } = this;
    while (await context.pause(choices.chance(0.4) ? choices.ms(10, 1_000) : choices.ms(1_000, 6_000))) {
      await this.cut(choices.pick(FIRST_MOMENTS));
      while (choices.chance(0.55) && context.isRunning) await this.cut(choices.pick(NEXT_MOMENTS));
      // A later reset can revive a client that is stuck, so a check at the end of the run would miss it.
      if (choices.chance(0.5)) await this.checkRecovery();
    }
    await this.checkRecovery();
  }

  private async cut(moment: Moment): Promise<void> {
    const { choices, context } = this;
    const { name, proxies } = this.victim;
    const cut = { kind: choices.pick(KINDS), sparesNew: choices.chance(0.25) };
    // The default timeouts lie between one and a few seconds, and only a longer cut makes a client give up.
    const durationMs = choices.chance(moment === 'on-grant' ? 0.7 : 0.15)
      ? choices.ms(1_500, 8_000)
      : choices.ms(50, 20_000);
    const isTotal = choices.chance(0.4);
    const drawn = proxies.filter(() => choices.chance(0.5) || isTotal);
    const fallback = proxies[choices.integer(0, proxies.length - 1)]!;
    await this.when(moment, (busy = fallback) => {
      const nodes = proxies.flatMap((proxy, node) => (proxy === busy || drawn.includes(proxy) ? node : []));
      for (const node of nodes) proxies[node]!.beginCut(cut);
      const scope = `nodes ${nodes.join()}${cut.sparesNew ? ', new connections work' : ''}`;
      context.report.counts.cuts++;
      context.report.note(name, `${name} CUT ${cut.kind} ${moment} for ${durationMs} ms, ${scope}`);
    });
    await context.pause(durationMs);
    await Promise.all(proxies.map((proxy) => proxy.endCut()));
  }

  /** Calls `begin` synchronously from the proxy that sees the moment, so that the cut applies to the passing data. */
  private when(moment: Moment, begin: (proxy?: OutageProxy) => void): Promise<void> {
    const { proxies, locks } = this.victim;
    const isDue = triggerOf(moment, this.choices.pick([1, 1, 2, 3, 4]));
    return new Promise((resolve) => {
      const fire = (proxy?: OutageProxy): void => {
        clearTimeout(timer);
        grants.unsubscribe();
        for (const each of proxies) each.onTraffic = undefined;
        begin(proxy);
        resolve();
      };
      const timer = setTimeout(fire, TRIGGER_LIMIT_MS);
      const grants = locks.events$.subscribe((event) => {
        if (moment === 'on-grant' && event.type === 'acquired' && event.waitedMs >= MIN_RETRIED_MS) fire();
      });
      for (const proxy of proxies)
        proxy.onTraffic = (step, connection) => isDue(step, connection) && fire(proxy);
      if (moment === 'at-once') fire();
    });
  }

  private async checkRecovery(): Promise<void> {
    const { report, deadlines } = this.context;
    const { name, locks } = this.victim;
    const endMs = deadlines.now() + RECOVERY_MS;
    // Each attempt has a new key, because a lost release keeps the previous one busy.
    const attempt = (): Promise<unknown> =>
      locks
        .using(`${name}/recovery-${Math.round(report.now())}`, { wait: '1s' }, () => undefined)
        .catch(String);
    for (;;) {
      const isLast = deadlines.now() > endMs;
      const failure = await attempt();
      if (failure === undefined) return;
      if (isLast)
        return report.violate('no-recovery', name, `in ${RECOVERY_MS} ms: ${JSON.stringify(failure)}`);
    }
  }
}

/** @param nth counts the requests of all connections, or for `in-login` the replies on the first new one */
function triggerOf(moment: Moment, nth: number): Trigger {
  let left = nth;
  let watched: object | undefined;
  return (step, connection) => {
    if (moment === 'on-grant') return false;
    if (moment === 'on-connect') return step === 'opened';
    if (moment === 'in-login') {
      if (step === 'opened') watched ??= connection;
      return connection === watched && step === 'replied' && --left === 0;
    }
    if (step === 'request' && --left === 0) watched = connection;
    if (connection !== watched) return false;
    return moment === 'before-request' || step === (moment === 'before-reply' ? 'reply' : 'replied');
  };
}
