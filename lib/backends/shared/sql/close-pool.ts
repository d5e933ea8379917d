/** Closes a connection pool within a time limit. */
import type { Clock } from '../../../common/clock.js';
import { within } from '../time-limit.js';

/** A driver's socket. */
export interface Stream {
  readonly destroyed: boolean;
  destroy(): void;
  once(event: 'close', listener: () => void): unknown;
}

/** Waits for a pool's sockets to close, and destroys those left at the limit: a stalled server never closes them. */
export async function closePool(
  clock: Clock,
  limitMs: number,
  end: Promise<void>,
  streams: readonly Stream[],
): Promise<void> {
  const open = streams.filter(({ destroyed }) => !destroyed);
  const closed = open.map(
    (stream) =>
      new Promise<void>((resolve) => {
        stream.once('close', resolve);
      }),
  );
  await within(clock, limitMs, Promise.all([end, ...closed])).catch(() => undefined);
  for (const stream of open) stream.destroy();
}
