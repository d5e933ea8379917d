import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ConnectionState } from '../state-feed.js';

function Countdown({ toMs }: { readonly toMs: number }): JSX.Element {
  const [, tick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => tick((ticks) => ticks + 1), 500);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.ceil((toMs - Date.now()) / 1_000);
  return <span aria-hidden="true">{seconds > 0 ? `Retrying in ${seconds} s.` : 'Retrying…'}</span>;
}

interface StatusProps {
  readonly connection: ConnectionState;
  readonly isStale: boolean;
  readonly onRetry: () => void;
}

/** Shows whether the page is live, stale or reconnecting. */
export function ConnectionStatus({ connection, isStale, onRetry }: StatusProps): JSX.Element {
  const status = connection.is === 'live' && isStale ? 'stale' : connection.is;
  return (
    <div class={`wire ${status}`}>
      <span role="status">
        {connection.is === 'lost' ? connection.reason : connection.is === 'live' ? status : 'connecting…'}
      </span>
      {connection.is === 'lost' && (
        <>
          <Countdown toMs={connection.retryAtMs} />
          <button type="button" onClick={onRetry}>
            Retry now
          </button>
        </>
      )}
    </div>
  );
}
