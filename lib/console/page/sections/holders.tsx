/** The holder of a lock, and the button that releases only that holder. */
import type { JSX } from 'preact';
import type { HolderRow } from '../../state.js';
import { ActionButton } from '../components/action-dialog.js';
import { Since, Until } from '../components/clock.js';
import { Replica } from '../components/replica-badges.js';
import { Text, TextLink } from '../components/text.js';
import { listLink } from '../route.js';

/** The expiry of a lease that renews says nothing about when it will be free. */
function Timing({ sinceMs, expiresMs, renews }: HolderRow): JSX.Element {
  const expiry = (
    <>
      expires <Until atMs={expiresMs} />
    </>
  );
  if (sinceMs === undefined) return <small>{expiry} unless renewed</small>;
  return (
    <small>
      for <Since atMs={sinceMs} />
      {renews === true && ', renews'}
      {renews === false && <>, {expiry}</>}
    </small>
  );
}

export function Holder({ holder }: { readonly holder: HolderRow }): JSX.Element {
  const { replica, fence, site, traceId, waitsFor = [] } = holder;
  return (
    <span class="holder" title={`Fencing token ${fence}`}>
      {site !== undefined && (
        <span class="key">
          <Text text={site} limit={120} />
        </span>
      )}
      <span>
        <Replica replica={replica} />
        <Timing {...holder} />
      </span>
      {waitsFor.map((key) => (
        <small key={key}>
          waits for <TextLink text={key} href={listLink('locks', { search: key })} />
        </small>
      ))}
      {traceId !== undefined && (
        <small>
          trace <Text text={traceId} />
        </small>
      )}
    </span>
  );
}

interface ReleaseProps {
  /** The stored key. */
  readonly lockKey: string;
  readonly name: string;
  readonly holder: HolderRow;
  /** Whether the key has other holders, each with a button. */
  readonly isShared?: boolean;
}

export function ReleaseButton({ lockKey: key, name, holder, isShared }: ReleaseProps): JSX.Element {
  const { fence, replica, site } = holder;
  const subject = `${name}, held by ${site === undefined ? replica : `${site} on ${replica}`} with the fencing token ${fence}`;
  return (
    <ActionButton
      action={{ type: 'release-lock', key, fence }}
      subject={subject}
      label="Release…"
      target={isShared ? subject : name}
    />
  );
}
