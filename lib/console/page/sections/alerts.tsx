/** The top of the overview: the worst current state as the headline, and all other warnings below it. */
import type { JSX } from 'preact';
import { useContext } from 'preact/hooks';
import type { Alert, AlertItem, ConsoleSummary } from '../../state.js';
import { ActionButton } from '../components/action-dialog.js';
import { Ago } from '../components/clock.js';
import { ErrorText, Text, TextLink } from '../components/text.js';
import { count } from '../format.js';
import { ALERT_LABELS, headlineOf, type AlertLabel } from '../labels.js';
import { StaleContext } from '../stale-context.js';
import { Holder, ReleaseButton } from './holders.js';
import { RejectButton } from './queue-parts.js';

interface ItemProps {
  readonly item: AlertItem;
  readonly label: AlertLabel;
}

function HeadlineItem({ item, label }: ItemProps): JSX.Element {
  const { name, atMs, detail, rerun, isRetrying, lock, message } = item;
  const amount = item.count === undefined ? undefined : label.amountOf?.(item.count);
  return (
    <li>
      <span class="name">
        <TextLink text={name} href={label.linkOf(item)} />
      </span>
      <span class="when">
        {amount}
        {atMs !== undefined && (
          <>
            {amount && ', '}
            {label.event} <Ago atMs={atMs} />
          </>
        )}
      </span>
      <span class="steps">
        {rerun !== undefined && (
          <ActionButton
            action={{ type: 'rerun-tick', run: rerun, ifLast: true }}
            label="Rerun…"
            target={name}
          />
        )}
        {lock && <ReleaseButton lockKey={lock.key} name={name} holder={lock.holder} />}
        {message && <RejectButton queue={name} {...message} />}
        {isRetrying && <span class="label">retrying</span>}
      </span>
      {lock && (
        <div class="why">
          <Holder holder={lock.holder} />
        </div>
      )}
      {detail !== undefined && (
        <span class="why">
          <ErrorText text={detail} limit={160} />
        </span>
      )}
    </li>
  );
}

function Headline({ alert, id }: { readonly alert: Alert; readonly id: string }): JSX.Element {
  const label = ALERT_LABELS[alert.kind];
  return (
    <section class={`banner ${label.tone}`} aria-labelledby={id}>
      <h2 id={id}>{headlineOf(alert)}</h2>
      {alert.items.length > 0 && (
        <ul class="rows">
          {alert.items.map((item) => (
            <HeadlineItem
              key={`${item.name} ${item.atMs} ${item.lock?.holder.fence}`}
              item={item}
              label={label}
            />
          ))}
        </ul>
      )}
      {(alert.hasMore || alert.items.length === 0) && (
        <a class="more" href={label.list}>
          View all
        </a>
      )}
    </section>
  );
}

function Warning({ alert }: { readonly alert: Alert }): JSX.Element {
  const { tone, list, linkOf } = ALERT_LABELS[alert.kind];
  const items = [...new Map(alert.items.map((item) => [item.name, item])).values()];
  return (
    <li class={tone}>
      <span>
        <a href={list}>{headlineOf(alert)}</a>
        <span class="examples">
          {items.map((item) => (
            <TextLink key={item.name} text={item.name} href={linkOf(item)} />
          ))}
          {alert.hasMore && items.length > 0 && <small>and more</small>}
        </span>
      </span>
    </li>
  );
}

function EmptyPrefix({ prefix }: { readonly prefix: string }): JSX.Element {
  return (
    <section class="banner warn empty" aria-labelledby="headline">
      <h2 id="headline">
        No data under the prefix “<Text text={prefix} />”
      </h2>
      <p>
        There are no locks, jobs, queues or instances. Either your application is idle, or it uses another
        prefix or server: check the console’s <code>--prefix</code> and <code>--url</code>.
      </p>
    </section>
  );
}

/** Reassures only if all data has been read, and is current. */
function Status({ problems, isCounting, emptyPrefix }: ConsoleSummary): JSX.Element | null {
  if (useContext(StaleContext)) return null;
  if (emptyPrefix !== undefined) return <EmptyPrefix prefix={emptyPrefix} />;
  const [variant, text] =
    problems.length > 0
      ? ['banner warn', count(problems.length, 'warning')]
      : isCounting
        ? ['calm', 'Still counting. No problems so far.']
        : ['calm good', 'No problems.'];
  return (
    <section class={variant} aria-labelledby="headline">
      <h2 id="headline">{text}</h2>
    </section>
  );
}

export function Alerts({ summary }: { readonly summary: ConsoleSummary }): JSX.Element {
  const { alerts, problems, isCounting } = summary;
  const [worst, ...rest] = alerts;
  // its holder and the release must not be hidden behind a deadlock
  const stuck = rest.find(({ kind }) => kind === 'stuck-locks');
  const others = rest.filter((alert) => alert !== stuck);
  const notes = [...problems, ...(worst && isCounting ? ['Still counting, so the totals may rise.'] : [])];
  return (
    <>
      <p class="heard" role="status">
        {worst && `Worst problem: ${headlineOf(worst)}`}
      </p>
      {worst ? <Headline alert={worst} id="headline" /> : <Status {...summary} />}
      {stuck && <Headline alert={stuck} id="stuck-headline" />}
      {others.length + notes.length > 0 && (
        <ul class="concerns" aria-label="Warnings">
          {others.map((alert) => (
            <Warning key={alert.kind} alert={alert} />
          ))}
          {notes.map((note) => (
            <li key={note}>
              <ErrorText text={note} limit={160} />
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
