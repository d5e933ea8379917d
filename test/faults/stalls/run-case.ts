/** Takes one application per client through a stall of their server, and records what happens. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { TestProcess } from '../../support/processes/test-process.js';
import type { ApplicationPlan, Report } from './application.js';
import type { StallCase, StallingNode } from './cases.js';
import { SessionProxy } from './session-proxy.js';

/** Background compilation and garbage collection would cost more than the traffic. */
const NODE_FLAGS = ['--expose-gc', '--no-opt', '--single-threaded-gc'];
/** Memory rises and falls with each reconnect, so one sample would not do. */
const SAMPLES = 4;
const START_LIMIT_MS = 60_000;
/** Longer than the guarantee, to distinguish a late recovery from none. */
const RECOVERY_LIMIT_MS = 40_000;

export interface Observation {
  /** The most sessions that one instance had on one server. */
  readonly sessions: number;
  /** The reports of the last seconds of each third of the stall. */
  readonly thirds: readonly Report[][];
  /** By feature, how long after the stall it worked again; Infinity if it did not. */
  readonly recoveryMs: Readonly<Record<string, number>>;
  readonly final: Report;
}

class Application extends TestProcess {
  readonly thirds: Report[][] = [];
  sessions = 0;

  constructor(
    program: string,
    plan: ApplicationPlan,
    private readonly proxies: readonly SessionProxy[],
  ) {
    super(fork(program, [JSON.stringify(plan)], { execArgv: NODE_FLAGS }));
  }

  async untilWorking(): Promise<void> {
    const idle = Object.entries(await this.timeFeatures(START_LIMIT_MS)).filter(([, ms]) => ms === Infinity);
    if (idle.length === 0) return;
    const { lastErrors } = await this.request('report');
    const reasons = idle.map(([feature]) => `${feature}: ${lastErrors[feature]}`);
    throw timingFailure(new Error(`Not working before the stall:\n${reasons.join('\n')}`));
  }

  async watchStall(stallS: number): Promise<void> {
    while (this.thirds.length < 3) {
      const reports: Report[] = [];
      for (let leftS = stallS / 3; leftS > 0; leftS--) {
        await sleep(1_000);
        this.sessions = Math.max(this.sessions, ...this.proxies.map(({ sessions }) => sessions));
        if (leftS <= SAMPLES) reports.push(await this.request('measure'));
      }
      this.thirds.push(reports);
    }
  }

  async watchRecovery(): Promise<Observation> {
    const recoveryMs = await this.timeFeatures(RECOVERY_LIMIT_MS);
    return { sessions: this.sessions, thirds: this.thirds, recoveryMs, final: await this.request('report') };
  }

  /** Returns how long each feature takes to complete work that is requested from now on. */
  private async timeFeatures(limitMs: number): Promise<Record<string, number>> {
    const fromMs = Date.now();
    const tookMs: Record<string, number> = {};
    do {
      await sleep(500);
      for (const [feature, atMs] of Object.entries((await this.request('report')).workedAtMs))
        tookMs[feature] = Math.min(
          tookMs[feature] ?? Infinity,
          atMs > fromMs ? Date.now() - fromMs : Infinity,
        );
    } while (Object.values(tookMs).includes(Infinity) && Date.now() - fromMs < limitMs);
    return tookMs;
  }

  private request(kind: 'report' | 'measure'): Promise<Report> {
    this.child.send(kind, () => undefined);
    return this.nextReport();
  }

  async nextReport(): Promise<Report> {
    const crash = this.exit.then(() => Promise.reject(new Error('The application has crashed.')));
    const [report] = (await Promise.race([once(this.child, 'message'), crash])) as [Report];
    return report;
  }
}

/** The servers and applications of one case. */
export class CaseRun implements AsyncDisposable {
  private readonly nodes = new Map<StallingNode, SessionProxy[]>();
  private readonly applications: Application[] = [];

  constructor(private readonly plan: StallCase) {}

  /** Resolves when the applications have started. */
  async start(program: string): Promise<void> {
    const { plan, nodes } = this;
    while (nodes.size < (plan.nodes ?? 1)) nodes.set(await plan.startNode(), []);
    const starts: Promise<unknown>[] = [];
    for (const client of plan.clients) {
      const [caller, listener] = [await this.connect(), await this.connect()];
      const application = new Application(
        program,
        { client, support: plan.support, callerUrls: [...caller.keys()], listenerUrls: [...listener.keys()] },
        [...caller.values(), ...listener.values()],
      );
      this.applications.push(application);
      starts.push(application.nextReport());
    }
    await Promise.all(starts);
  }

  /** Returns an observation for each client. */
  async stall(): Promise<Observation[]> {
    await Promise.all(this.applications.map((application) => application.untilWorking()));
    const ends = await Promise.all([...this.nodes].map(([node, proxies]) => node.stall(proxies)));
    await Promise.all(this.applications.map((application) => application.watchStall(this.plan.stallS)));
    await Promise.all(ends.map((end) => end()));
    return Promise.all(this.applications.map((application) => application.watchRecovery()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const part of [...this.applications, ...[...this.nodes.values()].flat(), ...this.nodes.keys()])
      await part[Symbol.asyncDispose]();
  }

  /** Returns a new proxy to each node, by its URL. */
  private async connect(): Promise<Map<string, SessionProxy>> {
    const byUrl = new Map<string, SessionProxy>();
    for (const [{ url, port }, proxies] of this.nodes) {
      const proxy = await SessionProxy.to(port);
      proxies.push(proxy);
      byUrl.set(url.replace(`:${port}`, `:${proxy.port}`), proxy);
    }
    return byUrl;
  }
}
