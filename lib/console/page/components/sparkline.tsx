import { createContext, type JSX } from 'preact';
import { useContext } from 'preact/hooks';
import type { ConsoleState } from '../../state.js';

const LENGTH = 60;
const WIDTH = 96;
const HEIGHT = 22;
const STEP = WIDTH / (LENGTH - 1);

/** Collects recent server latencies and queue lengths for the sparklines. */
export class SparklineHistory {
  private readonly series = new Map<string, number[]>();

  update({ servers, queues = [] }: ConsoleState): void {
    const latest = new Map([
      ...servers.flatMap(({ node, latencyMs }): [string, number][] =>
        latencyMs === undefined ? [] : [[`server ${node}`, latencyMs]],
      ),
      ...queues.map(({ queue, waiting }): [string, number] => [`queue ${queue}`, waiting]),
    ]);
    for (const name of this.series.keys()) if (!latest.has(name)) this.series.delete(name);
    for (const [name, value] of latest)
      this.series.set(name, [...(this.series.get(name) ?? []), value].slice(-LENGTH));
  }

  of(name: string): readonly number[] {
    return this.series.get(name) ?? [];
  }
}

export const SparklineContext = createContext(new SparklineHistory());

interface SparklineProps {
  readonly of: string;
  /** The minimum of the vertical range, so that small changes look small. */
  readonly minScale: number;
}

/** Hidden from screen readers, which read the adjacent number. */
export function Sparkline({ of, minScale }: SparklineProps): JSX.Element | null {
  const values = useContext(SparklineContext).of(of);
  if (values.length < 2) return <span class="trail" />;
  const scale = Math.max(minScale, ...values);
  const start = (WIDTH - (values.length - 1) * STEP).toFixed(1);
  const points = values.map((value, index) => {
    const x = WIDTH - (values.length - 1 - index) * STEP;
    return `${x.toFixed(1)} ${(HEIGHT - 1 - (HEIGHT - 2) * (value / scale)).toFixed(1)}`;
  });
  return (
    <svg class="trail" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} width={WIDTH} height={HEIGHT} aria-hidden="true">
      <path d={`M${points.join('L')}V${HEIGHT}H${start}Z`} />
      <path d={`M${points.join('L')}`} />
    </svg>
  );
}
