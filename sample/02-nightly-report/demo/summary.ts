import type { Job } from '../report/event-log.js';
import type { History } from './cluster.js';

type Entry = History[number];
type Run = Extract<Entry, { type: 'ran' }>;

const DESCRIPTIONS: Readonly<Record<Job, string>> = {
  'once-per-tick': '@OncePerTick',
  locked: '@Locked + minHold',
  'leader-only': '@LeaderOnly',
  sharded: '@Sharded',
};
const SHARDS = 8;

/** Checks the event history for the given ticks and formats the report. */
export class Summary {
  readonly problems: string[] = [];
  private readonly runs: readonly Run[];

  constructor(
    private readonly history: History,
    private readonly ticks: readonly number[],
  ) {
    this.runs = history.filter((entry): entry is Run => entry.type === 'ran' && ticks.includes(entry.tick));
  }

  lines(): string[] {
    return [
      this.runsPerTick('once-per-tick'),
      this.runsPerTick('locked'),
      this.runsPerTick('leader-only'),
      this.shards(),
      this.terms(),
    ];
  }

  /** Only `@OncePerTick` guarantees one run per tick. With the others, a delayed run may fall in the next second. */
  private runsPerTick(job: Job): string {
    const runs = this.runs.filter((run) => run.job === job);
    const ticksByRuns = new Map([[1, 0]]);
    for (const tick of this.ticks) {
      const count = runs.filter((run) => run.tick === tick).length;
      ticksByRuns.set(count, (ticksByRuns.get(count) ?? 0) + 1);
      if (job === 'once-per-tick' && count !== 1)
        this.problems.push(`The tick ${clock(tick)} was run ${count} times by ${DESCRIPTIONS[job]}`);
    }
    const { [1]: once, ...others } = Object.fromEntries(ticksByRuns);
    const exceptions = Object.entries(others).map(
      ([count, ticks]) => `, ${ticks} ${count === '0' ? 'skipped' : `ran ${count} times`}`,
    );
    return line(job, `${once} of ${this.ticks.length} ticks ran once${exceptions.join('')} (${tally(runs)})`);
  }

  /** Checks that a shard's fencing token never decreases, which would mean that a stale owner processed it. */
  private shards(): string {
    const owners = new Map<number, { readonly replica: string; readonly fence: bigint }>();
    let moves = 0;
    const runs = this.runs.filter(({ job }) => job === 'sharded').sort((a, b) => a.atMs - b.atMs);
    for (const { replica, shards } of runs) {
      for (const { index, fence } of shards) {
        const before = owners.get(index);
        const now = { replica, fence: BigInt(fence) };
        if (before && now.fence < before.fence)
          this.problems.push(
            `Shard ${index} was processed by ${replica} after it had moved to ${before.replica}`,
          );
        if (before && before.replica !== replica) moves++;
        owners.set(index, now);
      }
    }
    if (owners.size !== SHARDS) this.problems.push(`Only ${owners.size} of ${SHARDS} shards were processed`);
    const spread = tally([...owners.values()]);
    return line('sharded', `${owners.size} of ${SHARDS} shards, ${moves} moves; at the end ${spread}`);
  }

  private terms(): string {
    const terms = this.history.flatMap((entry) => (entry.type === 'elected' ? [BigInt(entry.term)] : []));
    const increasing = terms.every((term, index) => index === 0 || term > (terms[index - 1] ?? 0n));
    if (!increasing) this.problems.push('Leadership terms did not increase');
    return `  ${'terms'.padEnd(20)}${terms.length} leaders, ${increasing ? 'each with a higher term' : 'out of order'}`;
  }
}

function line(job: Job, text: string): string {
  return `  ${DESCRIPTIONS[job].padEnd(20)}${text}`;
}

/** Counts entries per replica: `replica-1 3, replica-2 5`. */
function tally(entries: readonly { readonly replica: string }[]): string {
  const counts = new Map<string, number>();
  for (const { replica } of entries) counts.set(replica, (counts.get(replica) ?? 0) + 1);
  return [...counts]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([name, count]) => `${name} ${count}`)
    .join(', ');
}

function clock(tick: number): string {
  return new Date(tick * 1_000).toISOString().slice(11, 19);
}
