/** A bar chart of a job's recent runs. */
import type { JSX } from 'preact';
import type { RunRow } from '../../state.js';
import { outcomeClass, outcomeLabel } from '../outcomes.js';
import { count, dateTime, duration } from '../format.js';

const STEP = 9;
const WIDTH = 6;
const BASELINE = 26;
const BELOW = 12;
const MIN_HEIGHT = 4;
/** Fixed, so that a chart with few runs keeps its scale. */
const SLOTS = 20;

function lengthMs({ startedMs, endedMs }: RunRow, nowMs: number): number {
  return Math.max(0, (endedMs ?? nowMs) - startedMs);
}

/** A summary for screen readers. */
function summarize(runs: readonly RunRow[]): string {
  const counts = new Map<string, number>();
  for (const run of runs) counts.set(outcomeLabel(run), (counts.get(outcomeLabel(run)) ?? 0) + 1);
  const parts = [...counts].map(([outcome, times]) => `${outcome} ${times}`);
  return `The last ${count(runs.length, 'run')}: ${parts.join(', ')}`;
}

interface RunChartProps {
  readonly runs: readonly RunRow[];
  readonly nowMs: number;
}

/**
 * Draws successes above the baseline and other outcomes below it. Heights use the square root of the duration, because
 * durations can differ a hundredfold.
 */
export function RunChart({ runs, nowMs }: RunChartProps): JSX.Element {
  const shown = runs.slice(-SLOTS);
  const longestMs = Math.max(1, ...shown.map((run) => lengthMs(run, nowMs)));
  const first = SLOTS - shown.length;
  return (
    <svg
      class="strip"
      role="img"
      aria-label={summarize(shown)}
      viewBox={`0 0 ${SLOTS * STEP} ${BASELINE + BELOW}`}
      width={SLOTS * STEP}
      height={BASELINE + BELOW}
    >
      <path class="line" d={`M0 ${BASELINE + 0.5}H${SLOTS * STEP}`} />
      {shown.map((run, index) => {
        const variant = outcomeClass(run);
        const lengthOfRunMs = lengthMs(run, nowMs);
        const height = MIN_HEIGHT + (BASELINE - MIN_HEIGHT) * Math.sqrt(lengthOfRunMs / longestMs);
        const x = (first + index) * STEP + 1;
        const time = run.endedMs !== undefined && variant !== 'missed' && variant !== 'skipped';
        return (
          <g key={run.id} class={variant}>
            <title>
              {`${dateTime(run.tickMs)}: ${outcomeLabel(run)}${time ? `, ${duration(lengthOfRunMs)}` : ''}`}
            </title>
            {variant === 'done' || variant === 'running' ? (
              <rect x={x} y={BASELINE - height} width={WIDTH} height={height} rx="1.5" />
            ) : variant === 'skipped' ? (
              <circle cx={x + WIDTH / 2} cy={BASELINE + 5} r="1.5" />
            ) : (
              <rect x={x + 0.5} y={BASELINE + 2.5} width={WIDTH - 1} height={BELOW - 4} rx="1.5" />
            )}
          </g>
        );
      })}
    </svg>
  );
}
