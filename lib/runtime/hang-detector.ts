/** Reports user code that seems to hang where no lock is held, whose renewal would notice. */
import { forgetAbort, onceAborted } from '../common/async/abort.js';
import type { RuntimeContext } from './runtime-context.js';

/** The time after which a lock with the default TTL is reported. */
export const LONG_WORK_MS = 600_000;
/** For callbacks that are expected to return promptly. */
export const LONG_CALLBACK_MS = 60_000;

interface Site {
  /** Grows to twice the longest call that has ended, so that slow but sound work is reported only once. */
  limitMs: number;
  /** The calls past the limit. Only the first is logged, because a hung dependency hangs them all. */
  overdue: number;
}

export class HangDetector {
  private readonly sites = new Map<string, Site>();

  /** @param remedy the end of the warning */
  constructor(
    private readonly context: Pick<RuntimeContext, 'clock' | 'log' | 'shutdown'>,
    private readonly limitMs: number,
    private readonly remedy = 'It holds no lock, but its caller waits.',
  ) {}

  /**
   * Calls `work` and passes its outcome through; it is never interrupted.
   *
   * @param name such as `Feed.poll`; from a bounded set
   * @param isReported whether something else reports the work, such as its `atMost`
   */
  async watch<T>(name: string, work: () => Promise<T> | T, isReported?: () => boolean): Promise<T> {
    const { clock, log, shutdown } = this.context;
    const site = this.sites.get(name) ?? { limitMs: this.limitMs, overdue: 0 };
    const { limitMs } = site;
    const startMs = clock.now();
    let isOverdue = false;
    const report = (): void => {
      if (isReported?.()) return;
      isOverdue = true;
      if (site.overdue++ === 0)
        log.warn(
          `${name} has been running for ${Math.round(limitMs / 1_000)} s and may hang. ${this.remedy}`,
        );
    };
    const timer = clock.setTimer(report, limitMs, true);
    const stop = (): void => timer.clear();
    this.sites.set(name, site);
    onceAborted(shutdown.drained, stop);
    try {
      return await work();
    } finally {
      stop();
      forgetAbort(shutdown.drained, stop);
      if (isOverdue && --site.overdue === 0)
        site.limitMs = Math.max(site.limitMs, 2 * (clock.now() - startMs));
    }
  }
}
