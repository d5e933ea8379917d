/** Recognizes the tick claims of an instance with `records: false`, as in the deployment that changes that option. */
import type { HolderSnapshot } from '../../spi/lock-backend.js';

/** The backends on which instances with and without records can share a job. */
const BACKENDS: ReadonlySet<string> = new Set(['zookeeper', 'etcd']);

/**
 * Marks the claims of instances that record their runs, because a claim can outlast its instance's heartbeats. The
 * owner ID becomes `identity~r~nonce-counter`, from which `identityOf` still reads the same identity.
 */
const MARKER = '~r';

export function withRecordingMarker(identity: string): string {
  return identity + MARKER;
}

/**
 * Marks the group locks of instances that are configured to record their runs, because an outage can remove them from
 * the list of instances. It ends the owner ID, because everything before the last `~` is the name of a leader.
 */
const SUFFIX = 'R';

export function recordingSuffixOn(backend: string): string | undefined {
  return BACKENDS.has(backend) ? SUFFIX : undefined;
}

export function hasRecordingSuffix(owner: string): boolean {
  return owner.endsWith(SUFFIX);
}

export class RecordlessClaims {
  /** Whether recordless instances can exist on this backend. */
  readonly arePossible: boolean;
  /** The latest tick of any job that a recordless instance is known to have claimed. */
  private latestMs = -Infinity;
  /** The first presumed tick of each job's last warning. An audit that waits repeats its check. */
  private readonly warned = new WeakMap<object, number | undefined>();

  constructor(
    backend: string,
    private readonly warn: (message: string) => void,
  ) {
    this.arePossible = BACKENDS.has(backend);
  }

  isRecordless({ owner }: Pick<HolderSnapshot, 'owner'>): boolean {
    return this.arePossible && !owner.includes(`${MARKER}~`);
  }

  /** Notes that a recordless instance has claimed a tick of some job. */
  add(tickMs: number): void {
    this.latestMs = Math.max(this.latestMs, tickMs);
  }

  wasActiveSince(tickMs: number): boolean {
    return this.latestMs >= tickMs;
  }

  /**
   * Returns the leading ticks after which a recordless instance was active, and warns that they count as run.
   *
   * @param expired ticks without a record, whose locks may have expired
   * @param search looks for further claims
   */
  async presumeRun(
    job: { readonly name: string },
    expired: readonly number[],
    search: () => Promise<void>,
  ): Promise<readonly number[]> {
    if (!this.arePossible) return [];
    if (expired.some((tickMs) => tickMs > this.latestMs)) await search();
    const presumed = expired.filter((tickMs) => tickMs <= this.latestMs);
    const lastMs = presumed.at(-1);
    if (lastMs !== undefined && this.warned.get(job) !== presumed[0])
      this.warn(
        `${job.name} has unrecorded ticks up to ${new Date(lastMs).toISOString()}. An instance without job records has probably run them, so they are neither caught up nor reported. Trigger the job if it did not.`,
      );
    this.warned.set(job, presumed[0]);
    return presumed;
  }
}
