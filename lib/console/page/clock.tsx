import type { JSX } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { StaleContext } from './stale-context.js';
import { exact, span } from './words.js';

const TICK_MS = 1_000;
/** What the way of an answer may differ by, without the times on the page jumping. */
const JITTER_MS = 1_500;
/** What was due is done by then, and the news of it are here. */
const LATE_MS = 15_000;

/** The server's clock, as this page knows it. That of the visitor may be wrong. */
class ServerClock {
  private aheadMs = 0;
  private timer: ReturnType<typeof setInterval> | undefined;
  private readonly listeners = new Set<() => void>();

  learn(atMs: number): void {
    const aheadMs = atMs - Date.now();
    if (Math.abs(aheadMs - this.aheadMs) > JITTER_MS) this.aheadMs = aheadMs;
  }

  nowMs(): number {
    return Date.now() + this.aheadMs;
  }

  /** @returns what ends it */
  onTick(listener: () => void): () => void {
    this.listeners.add(listener);
    this.timer ??= setInterval(() => {
      for (const one of this.listeners) one();
    }, TICK_MS);
    return () => {
      this.listeners.delete(listener);
      if (this.listeners.size > 0) return;
      clearInterval(this.timer);
      this.timer = undefined;
    };
  }
}

export const clock = new ServerClock();

/** Now, by the server's clock, each second anew. */
function useNowMs(): number {
  const [, tick] = useState(0);
  useEffect(() => clock.onTick(() => tick((ticks) => ticks + 1)), []);
  return clock.nowMs();
}

interface TimeProps {
  readonly atMs: number;
}

function Time({ atMs, says }: TimeProps & { readonly says: string }): JSX.Element {
  return (
    <time dateTime={new Date(atMs).toISOString()} title={exact(atMs)}>
      {says}
    </time>
  );
}

/** As in `4 min ago`. */
export function Ago({ atMs }: TimeProps): JSX.Element {
  return <Time atMs={atMs} says={`${span(useNowMs() - atMs)} ago`} />;
}

/** As in `4 min`: how long it has been so. */
export function Since({ atMs }: TimeProps): JSX.Element {
  return <Time atMs={atMs} says={span(useNowMs() - atMs)} />;
}

/** As in `in 4 min`, and `now` once it is there. */
export function Until({ atMs }: TimeProps): JSX.Element {
  const leftMs = atMs - useNowMs();
  const isStale = useContext(StaleContext);
  if (isStale && leftMs <= 0) return <Time atMs={atMs} says="unknown" />;
  const says = leftMs > 0 ? `in ${span(leftMs)}` : 'now';
  return <Time atMs={atMs} says={leftMs < -LATE_MS ? `overdue by ${span(-leftMs)}` : says} />;
}
