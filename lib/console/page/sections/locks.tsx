/** The Locks section: a searchable list of holders and waiters. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ConsoleState, LockRow } from '../../state.js';
import { Ago, Since, Until } from '../components/clock.js';
import { Badge, Replica } from '../components/replica-badges.js';
import { Section } from '../components/section.js';
import { ActionButton } from '../components/action-dialog.js';
import { Text } from '../components/text.js';
import { count, number } from '../format.js';
import { useLocks } from './use-locks.js';

/** Further waiters are shown as a count. */
const MAX_SHOWN_WAITERS = 6;
/** The age of an older count is shown, because large key sets are scanned rarely. */
const OLD_MS = 15_000;

function WaitQueue({ waiting, line = [] }: LockRow): JSX.Element {
  if (waiting === 0) return <span class="line" />;
  const shown = line.slice(0, MAX_SHOWN_WAITERS);
  return (
    <span class="line">
      <small>{count(waiting, 'waiter')}</small>
      {shown.length > 0 && (
        <ol aria-label="Wait queue">
          {shown.map((replica, position) => (
            <li key={position}>
              <Badge replica={replica} />
              <span class="heard">{replica}</span>
            </li>
          ))}
          {waiting > shown.length && <li class="quiet">+{number(waiting - shown.length)}</li>}
        </ol>
      )}
    </span>
  );
}

function Lock({ row }: { readonly row: LockRow }): JSX.Element {
  const { key, mode, holders } = row;
  return (
    <li>
      <span class="name key">
        <Text text={key} />
        {mode !== 'exclusive' && (
          <small>
            <Text text={mode} />
          </small>
        )}
      </span>
      <ul class="holders">
        {holders.map(({ replica, fence, sinceMs, expiresMs }) => (
          <li key={fence} title={`Fencing token ${fence}`}>
            <Replica replica={replica} />
            <small>
              {sinceMs === undefined ? (
                <>
                  expires <Until atMs={expiresMs} /> unless renewed
                </>
              ) : (
                <>
                  for <Since atMs={sinceMs} />
                </>
              )}
            </small>
          </li>
        ))}
        {holders.length === 0 && <li class="quiet">free</li>}
      </ul>
      <WaitQueue {...row} />
      <span class="steps">
        {holders.length > 0 && (
          <ActionButton action={{ type: 'release-lock', key }} label="Release…" target={key} />
        )}
      </span>
    </li>
  );
}

export function Locks({ state }: { readonly state: ConsoleState }): JSX.Element {
  const { locks, atMs } = state;
  const [pattern, setPattern] = useState('');
  const [showsTicks, setShowsTicks] = useState(false);
  const { ticks = 0 } = locks;
  const found = useLocks(pattern, showsTicks, atMs - locks.ageMs);
  const { page, problem } = found;
  const summary = (
    <>
      {number(locks.count - (showsTicks ? 0 : ticks))} in use
      {locks.waitedFor > 0 && `, ${number(locks.waitedFor)} contended`}
      {locks.ageMs > OLD_MS && (
        <>
          , counted <Ago atMs={atMs - locks.ageMs} />
        </>
      )}
    </>
  );
  return (
    <Section id="locks" title="Locks" summary={summary}>
      <form role="search" onSubmit={(event) => event.preventDefault()}>
        <label>
          <span class="heard">Search locks by key</span>
          <input
            type="search"
            value={pattern}
            placeholder="Search by key, e.g. seat:*"
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            maxLength={500}
            onInput={(event) => setPattern(event.currentTarget.value)}
          />
        </label>
        <output>{pattern !== '' && page && `${number(page.count)} found`}</output>
      </form>
      {(ticks > 0 || showsTicks) && (
        <label class="filter">
          <input type="checkbox" checked={showsTicks} onChange={() => setShowsTicks(!showsTicks)} />
          Show {count(ticks, 'internal tick claim')}
        </label>
      )}
      {problem !== undefined && <p role="alert">{problem}</p>}
      {page?.rows.length === 0 && (
        <p class="quiet">
          {pattern === '' ? 'No lock is held at the moment.' : 'No locks match this pattern.'}
        </p>
      )}
      <ul class="rows locks" aria-busy={found.isLoading}>
        {page?.rows.map((row) => (
          <Lock key={row.key} row={row} />
        ))}
      </ul>
      {(found.previousPage || found.nextPage) && (
        <nav aria-label="Pages of locks">
          <button type="button" disabled={!found.previousPage} onClick={found.previousPage}>
            Previous
          </button>
          <button type="button" disabled={!found.nextPage} onClick={found.nextPage}>
            Next
          </button>
        </nav>
      )}
    </Section>
  );
}
