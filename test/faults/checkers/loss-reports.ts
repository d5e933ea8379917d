import type { PerceivedHold } from './overlaps.js';
import { areCompatible } from './share.js';

/** A hold that lasts until its work has ended, whatever its lease said. */
export interface WorkInterval extends PerceivedHold {
  /** The number of `lost` events for it. */
  readonly lossReports: number;
  /** Whether its process died, or a limit in docs/guides/guarantees.md prevents the report. */
  readonly isExcused: boolean;
}

/** Describes each holder that overlapped with a later one without reporting a loss, or that reported one twice. */
export function misreportedLosses(holds: readonly WorkInterval[]): string[] {
  return holds.flatMap((hold) => {
    const name = `${hold.key}: ${hold.who} (fence ${hold.fence})`;
    if (hold.lossReports > 1) return `${name} reported its loss ${hold.lossReports} times`;
    if (hold.lossReports === 1 || hold.isExcused) return [];
    const successor = holds.find((other) => displaces(other, hold));
    return successor
      ? `${name} overlapped with ${successor.who} (fence ${successor.fence}) and reported no loss`
      : [];
  });
}

/** The fencing token gives the order of the grants, which their responses may not keep. */
function displaces(later: WorkInterval, earlier: WorkInterval): boolean {
  if (later.key !== earlier.key || later.fence <= earlier.fence) return false;
  const isConcurrent = later.fromMs < earlier.untilMs && earlier.fromMs < later.untilMs;
  return isConcurrent && !areCompatible([earlier.share, later.share]);
}
