import { from, switchMap, type Observable } from 'rxjs';
import type { Eligibility } from '../nest/discovery/guard-record.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import type { ScheduledCall } from '../nest/discovery/schedule.js';
import { LockConfigurationError, NotLeaderError, show, type LeaderInfo } from '../common/errors.js';
import type { Elections } from './elections.js';
import type { Term } from './term.js';

/** The result of a call on a follower: undefined (`skip`) or a `NotLeaderError` (`throw`). */
export type OnFollower = 'skip' | 'throw';

/** One call of a method that only the leader runs. */
export interface LeaderCall {
  readonly site: string;
  readonly group: string;
  readonly onFollower: OnFollower;
  readonly body: () => unknown;
  /** When it is a schedule that calls. */
  readonly scheduled?: ScheduledCall;
}

/** Runs what only the leader does as a part of its term, and turns it away elsewhere. */
export class LeaderRunner {
  private readonly warned = new Set<string>();

  constructor(
    private readonly elections: Elections,
    private readonly guards: GuardRunner,
  ) {}

  /** Runs the body as a part of the term, or does what a follower does. */
  async run(call: LeaderCall): Promise<unknown> {
    const term = this.elections.term(call.group) ?? (await this.grantedTerm(call.group));
    return term ? term.run(call.body) : this.turnAway(call);
  }

  /** The same for a job: none begins while the application is closing, and its end waits for it. */
  async runJob(call: LeaderCall): Promise<unknown> {
    const { work } = this.guards;
    const { site, group, scheduled } = call;
    const refusal = work.refusal(scheduled);
    if (refusal === undefined) {
      const body = (): unknown =>
        scheduled ? work.account(scheduled, async () => call.body()) : call.body();
      return work.run(() => this.run({ ...call, body }));
    }
    return this.guards.skip(site, `leader:${group}`, refusal);
  }

  /** The same for a stream, which is made at once, and belongs to the term until its end. */
  observe(call: LeaderCall): Observable<unknown> {
    const during = (term: Term): Observable<unknown> =>
      term.observe(() => call.body() as Observable<unknown>);
    const term = this.elections.term(call.group);
    if (term) return during(term);
    return from(this.grantedTerm(call.group)).pipe(
      switchMap((granted) => (granted ? during(granted) : this.turnAway(call))),
    );
  }

  /** Where everything is granted, whoever needs a term has one; elsewhere it waits for a pending first election. */
  async grantedTerm(group: string): Promise<Term | undefined> {
    const { elections, guards } = this;
    if (!elections.isOpen) return undefined;
    if (!guards.grantsAll) {
      const { candidate } = elections.join(group);
      if (candidate?.isStarted && candidate.isUndecided) await candidate.firstElection();
      return candidate?.term;
    }
    elections.start();
    // who has resigned stands back for some time, which has to pass
    await guards.windDown(async () => void (await elections.join(group).whenElected(elections.over)));
    return elections.term(group);
  }

  /** Holds while this replica leads the group. */
  eligibility(group: string): Eligibility {
    const { elections, guards } = this;
    return {
      isRefused: () => {
        const { candidate } = elections.join(group);
        return !guards.grantsAll && !candidate?.isUndecided && !candidate?.term;
      },
      wait: async (cancel) => {
        // where everything is granted, each call obtains its own term
        if (guards.grantsAll) return cancel;
        cancel.throwIfAborted();
        return (await elections.join(group).whenElected(cancel)).signal;
      },
    };
  }

  /** An error that says who leads instead, as far as that is known. */
  async refusal(group: string): Promise<NotLeaderError> {
    return notLeader(group, (await this.elections.of(group).watch.guess()) ?? undefined);
  }

  /** What a call comes to on a replica that does not lead. */
  private async turnAway({ site, group, onFollower }: LeaderCall): Promise<undefined> {
    if (onFollower === 'throw') throw await this.refusal(group);
    const { candidate } = this.elections.of(group);
    if (candidate?.isUndecided && !this.warned.has(site)) {
      this.warned.add(site);
      const cause = candidate.isStarted
        ? 'has no result yet. Check the connection to the lock server'
        : 'starts only at application bootstrap. Use @OnElected for startup work';
      this.guards.warn(`${site} was skipped: the first election of "${group}" ${cause}.`);
    }
    return this.guards.skip(site, `leader:${group}`, 'this replica does not lead');
  }
}

/** @throws LockConfigurationError when it is no such choice */
export function checkOnFollower(value: unknown, site: string): OnFollower {
  if (value === 'skip' || value === 'throw') return value;
  throw new LockConfigurationError(`onFollower of ${site} is ${show(value)}; expected 'skip' or 'throw'.`);
}

/** @param leader who leads instead, as far as that is known */
export function notLeader(group: string, leader?: LeaderInfo): NotLeaderError {
  const who = leader
    ? `the leader is ${leader.identity}${leader.address === undefined ? '' : `, at ${leader.address}`}`
    : 'the leader is unknown';
  return new NotLeaderError(
    `This replica does not lead "${group}": ${who}. Nothing has run; send the request to the leader.`,
    { group, leader },
  );
}
