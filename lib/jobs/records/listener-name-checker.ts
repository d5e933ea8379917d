/** Warns about an `@OnJobFailed(name)` that nothing would ever call, such as one with a misspelled name. */
import { quote } from '../../common/errors/errors.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';

/** Lets the code that follows the bootstrap register and schedule its jobs. */
const DELAY_MS = 1_000;
const RETRY_MS = 10_000;
const MAX_LISTED = 10;

export interface NamedListener {
  readonly site: string;
  readonly name: string;
}

/** The names that a listener in this process can match. */
export interface MatchableNames {
  /** Those of the jobs and handlers in this process. */
  local(): readonly string[];
  /** Whether it is that of a stored or registered job, or of a handler, in another process. */
  isOnServer(name: string): Promise<boolean>;
}

/** Checks each name once after the bootstrap, or as soon as the server responds. */
export class ListenerNameChecker {
  private readonly loop: PollLoop;
  /** The names of jobs that this process has the code of, but may not run. */
  private readonly declared = new Set<string>();
  private unchecked: NamedListener[] = [];

  constructor(
    private readonly context: RuntimeContext,
    private readonly names: MatchableNames,
  ) {
    this.loop = new PollLoop({ clock: context.clock, poll: () => this.check() });
  }

  /** Accepts the names of a job even while it is disabled, or its timers are off in this process. */
  declare(...names: readonly (string | undefined)[]): void {
    for (const name of names) if (name !== undefined) this.declared.add(name);
  }

  start(listeners: readonly NamedListener[]): void {
    const known = this.knownNames();
    this.unchecked = listeners.filter(({ name }) => !known.has(name));
    if (this.unchecked.length > 0) this.context.startup.afterBootstrap(() => this.loop.wakeWithin(DELAY_MS));
  }

  close(): void {
    void this.loop.close();
  }

  private knownNames(): ReadonlySet<string> {
    return new Set([...this.declared, ...this.names.local()]);
  }

  /** Returns the delay until the next check. */
  private async check(): Promise<number> {
    const known = this.knownNames();
    try {
      for (let [listener] = this.unchecked; listener; [listener] = this.unchecked) {
        if (!known.has(listener.name) && !(await this.names.isOnServer(listener.name)))
          this.context.log.warn(warningOf(listener, [...known]));
        this.unchecked.shift();
      }
      return Infinity;
    } catch {
      // the heartbeats report the outage
      return RETRY_MS;
    }
  }
}

function warningOf({ site, name }: NamedListener, known: readonly string[]): string {
  const listed = known.slice(0, MAX_LISTED).map((one) => quote(one));
  const others = known.length > MAX_LISTED ? ` and ${known.length - MAX_LISTED} more` : '';
  const remedy =
    known.length > 0
      ? `Use one of ${listed.join(', ')}${others}, or no name for all jobs.`
      : 'This instance has no jobs; a @Cron method becomes one with a decorator such as @OncePerTick.';
  return `@OnJobFailed(${quote(name)}) on ${site} matches no job or handler, so it will not be called unless one of that name is added later. ${remedy}`;
}
