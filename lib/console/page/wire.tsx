import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Link } from './feed.js';

function Countdown({ toMs }: { readonly toMs: number }): JSX.Element {
  const [, tick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => tick((ticks) => ticks + 1), 500);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.ceil((toMs - Date.now()) / 1_000);
  return <span aria-hidden="true">{seconds > 0 ? `Retrying in ${seconds} s.` : 'Retrying…'}</span>;
}

interface WireProps {
  readonly link: Link;
  readonly isStale: boolean;
  readonly onRetry: () => void;
}

/** Whether what is shown is of now. */
export function Wire({ link, isStale, onRetry }: WireProps): JSX.Element {
  const status = link.is === 'live' && isStale ? 'stale' : link.is;
  return (
    <div class={`wire ${status}`}>
      <span role="status">{link.is === 'lost' ? link.why : link.is === 'live' ? status : 'connecting…'}</span>
      {link.is === 'lost' && (
        <>
          <Countdown toMs={link.againAtMs} />
          <button type="button" onClick={onRetry}>
            Retry now
          </button>
        </>
      )}
    </div>
  );
}
