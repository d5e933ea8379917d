/** The list of locks, with their holders and waiters. */
import type { JSX } from 'preact';
import type { LockRow } from '../../state.js';
import { CountAge } from '../components/clock.js';
import { Label } from '../components/figures.js';
import { Filters, Pager, Search } from '../components/list-controls.js';
import { Badge } from '../components/replica-badges.js';
import { LoadStatus, View } from '../components/section.js';
import { Text } from '../components/text.js';
import { count, number } from '../format.js';
import { ContendedKeys } from '../sections/contended-keys.js';
import { Holder, ReleaseButton } from '../sections/holders.js';
import { useResource } from '../use-resource.js';
import type { ViewProps } from './view-props.js';

/** As on the server. A page has fewer rows if locks were released since the last scan. */
const PAGE_SIZE = 50;
/** Further waiters are shown as a count. */
const MAX_SHOWN_WAITERS = 6;

function WaitQueue({ row }: { readonly row: LockRow }): JSX.Element {
  const { key, waiting, line = [] } = row;
  if (waiting === 0) return <span class="line" />;
  const shown = line.slice(0, MAX_SHOWN_WAITERS);
  return (
    <span class="line">
      <small>{key.startsWith('leader:') ? `${number(waiting)} on standby` : count(waiting, 'waiter')}</small>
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
  const { key, name = key, mode, holders, problem } = row;
  const isShared = holders.length > 1;
  return (
    <li>
      <span class="name key">
        <Text text={name} /> {problem && <Label name={problem} tone="bad" />}
        {mode !== 'exclusive' && (
          <small>
            <Text text={mode} />
          </small>
        )}
      </span>
      <ul class="holders">
        {holders.map((holder) => (
          <li key={holder.fence}>
            <Holder holder={holder} />
            <ReleaseButton lockKey={key} name={name} holder={holder} isShared={isShared} />
          </li>
        ))}
        {holders.length === 0 && <li class="quiet">free</li>}
      </ul>
      <WaitQueue row={row} />
    </li>
  );
}

export function LockList({ summary, route }: ViewProps): JSX.Element {
  const { locks, alerts, atMs } = summary;
  const hasStuck = alerts.some(({ kind }) => kind === 'deadlocks' || kind === 'stuck-locks');
  const { internal = 0, contended = 0 } = locks;
  const { search, show } = route.parameters;
  const offset = Number.parseInt(route.parameters['offset'] ?? '', 10) || 0;
  const list = useResource('locks', {
    pattern: search,
    offset,
    internal: show === 'internal' ? undefined : 'hide',
    contended: show === 'contended' ? 'true' : undefined,
    stuck: show === 'stuck' ? 'true' : undefined,
  });
  const { value: page } = list;
  const note = (
    <>
      {number(locks.count - internal)} in use
      {contended > 0 && `, ${number(contended)} contended`}
      <CountAge atMs={atMs - locks.ageMs} nowMs={atMs} />
    </>
  );
  return (
    <View title="Locks" summary={note}>
      <Search
        route={route}
        label="Search locks by key"
        placeholder="Search by key, e.g. seat:*"
        found={page?.count}
      />
      <Filters
        route={route}
        parameter="show"
        label="Filter by kind"
        choices={[
          { value: '', name: 'in use', count: locks.count - internal },
          ...(hasStuck || show === 'stuck' ? [{ value: 'stuck', name: 'stuck or deadlocked' }] : []),
          { value: 'contended', name: 'contended', count: contended },
          ...(internal > 0 || show === 'internal'
            ? [{ value: 'internal', name: 'with internal locks', count: locks.count }]
            : []),
        ]}
      />
      <LoadStatus of={list} />
      {page?.rows.length === 0 && (
        <p class="quiet">{search || show || offset ? 'No locks match.' : 'No lock is held at the moment.'}</p>
      )}
      <ul class="rows locks">
        {page?.rows.map((row) => (
          <Lock key={row.key} row={row} />
        ))}
      </ul>
      {page && (
        <Pager
          route={route}
          name="locks"
          page={{
            count: page.count,
            offset,
            previous: offset > 0 ? Math.max(0, offset - PAGE_SIZE) : undefined,
            next: page.next === undefined ? undefined : offset + PAGE_SIZE,
          }}
        />
      )}
      {!search && <ContendedKeys />}
    </View>
  );
}
