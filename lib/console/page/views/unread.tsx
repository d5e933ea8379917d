import type { JSX } from 'preact';
import { ErrorText } from '../components/text.js';
import { Servers } from '../sections/servers.js';
import type { ViewProps } from './view-props.js';

/** Replaces every view until the lock server has been read once. */
export function Unread({ summary: { problems, servers } }: ViewProps): JSX.Element {
  return (
    <>
      <section class="banner bad" aria-labelledby="unread-title">
        <div role="alert">
          <h2 id="unread-title">The lock server could not be read</h2>
        </div>
        {problems.map((problem) => (
          <p key={problem}>
            <ErrorText text={problem} limit={500} />
          </p>
        ))}
      </section>
      {servers.length > 0 && <Servers servers={servers} />}
    </>
  );
}
