import { AsyncResource } from 'node:async_hooks';
import type { LockSnapshot } from '../spi/lock-backend.js';
import { NotLeaderError } from '../common/errors.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import { Group, type GroupHost } from './group.js';
import { DEFAULT_GROUP, ElectionPlan, type LeadershipSettings } from './leadership-settings.js';
import type { Term } from './term.js';

/** The groups that one replica knows, from the bootstrap of the application to its end. */
export class Elections {
  private readonly plan: ElectionPlan;
  private readonly host: GroupHost;
  private readonly groups = new Map<string, Group>();
  private state: 'new' | 'running' | 'closing' = 'new';
  private readonly closing = new AbortController();
  /** Elections are in nobody's request, whoever was the first to ask about one. */
  private readonly root = new AsyncResource('nestjs-interlock.elections');

  /** @throws LockConfigurationError if a setting is invalid */
  constructor(
    private readonly runner: GuardRunner,
    settings: LeadershipSettings,
    inspect: (key: string) => Promise<LockSnapshot | null>,
    warn: (message: string) => void,
  ) {
    this.plan = new ElectionPlan(settings, runner.identity);
    this.host = {
      clock: runner.clock,
      candidateName: this.plan.candidateName,
      contest: (...args) => runner.contest(...args),
      within: (lease, body) => runner.within(lease, body),
      inspect,
      // the signs of life of all groups go together, each look by itself
      isLessToLook: (everyMs) => this.candidacies * runner.traits.pollMs < everyMs,
      spread: (longestMs) => runner.spread(longestMs),
      warn,
      announce: (event) => runner.announce(event),
    };
    for (const group of this.plan.groups) this.join(group);
  }

  private get candidacies(): number {
    return [...this.groups.values()].filter(({ candidate }) => candidate).length;
  }

  /** Aborts when this replica will not lead any more. */
  get over(): AbortSignal {
    return this.closing.signal;
  }

  /** Whether elections may still be won. */
  get isOpen(): boolean {
    return this.state !== 'closing';
  }

  /** A group as this replica sees it, whether it stands for election there or not. */
  of(name: string): Group {
    let group = this.groups.get(name);
    if (!group) {
      const election = this.plan.of(name);
      const candidate = election.candidate || this.runner.grantsAll;
      group = this.root.runInAsyncScope(() => new Group(name, this.host, { ...election, candidate }));
      this.groups.set(name, group);
    }
    return group;
  }

  /** Stands for election in that group from the bootstrap on, unless this replica is to be an observer. */
  join(name: string): Group {
    const group = this.of(name);
    const candidate = group.stand();
    if (this.state === 'running') this.root.runInAsyncScope(() => candidate?.start());
    return group;
  }

  /** The present term of this replica; whoever asks stands for election. */
  term(group: string): Term | undefined {
    return this.join(group).candidate?.term;
  }

  async resign(group: string): Promise<boolean> {
    return (await this.groups.get(group)?.candidate?.resign()) ?? false;
  }

  start(): void {
    if (this.state !== 'new') return;
    this.state = 'running';
    this.root.runInAsyncScope(() => {
      for (const { candidate } of this.groups.values()) candidate?.start();
    });
  }

  /** Jobs end first, still as leaders; then every leadership is resigned. */
  async end(): Promise<void> {
    this.state = 'closing';
    const groups = [...this.groups.values()];
    for (const { candidate } of groups) candidate?.retire();
    await this.runner.work.drain();
    await Promise.all(groups.map(async ({ candidate }) => candidate?.close()));
    this.closing.abort(
      new NotLeaderError('This replica will not become the leader: the application is closing.', {
        group: DEFAULT_GROUP,
      }),
    );
    for (const { watch } of this.groups.values()) watch.close();
  }
}
