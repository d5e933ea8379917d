/** The banner that warns of outdated data. */
import type { JSX } from 'preact';
import { Ago } from '../components/clock.js';

interface NoticeProps {
  readonly reason: string;
  readonly sinceMs: number;
}

export function StaleNotice({ reason, sinceMs }: NoticeProps): JSX.Element {
  return (
    <section class="banner warn stale" aria-labelledby="stale-title">
      <div role="alert">
        <h2 id="stale-title">This data is stale</h2>
      </div>
      <p>
        {reason} Last updated <Ago atMs={sinceMs} />. Jobs may have run in the meantime.
      </p>
    </section>
  );
}
