/** Recorded and pending runs, and their actions. */
import type { JSX } from 'preact';
import type { PendingRunRow, RunRow } from '../../state.js';
import { Ago, Until } from '../components/clock.js';
import { Replica } from '../components/replica-badges.js';
import { causeLabel, outcomeClass, outcomeLabel } from '../outcomes.js';
import { itemLink } from '../route.js';
import { ActionButton } from '../components/action-dialog.js';
import { ErrorText, Text } from '../components/text.js';
import { dateTime, duration } from '../format.js';

export function RunActions({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, outcome, cancelledBy, canRerun, lastAttempt = id } = run;
  return (
    <span class="steps">
      {canRerun && (
        <ActionButton
          action={{ type: 'rerun-tick', run: lastAttempt, ifLast: true }}
          label="Rerun…"
          target={id}
        />
      )}
      {run.isSharded && outcome !== 'skipped' && (
        <small>No rerun: the shards are spread over instances. Run the job to cover them all.</small>
      )}
      {outcome === 'running' && cancelledBy === undefined && (
        <ActionButton action={{ type: 'cancel-run', run: id }} label="Cancel…" target={id} />
      )}
    </span>
  );
}

export function PendingRun({ run }: { readonly run: PendingRunRow }): JSX.Element {
  const { id, cause, tickMs, dueMs } = run;
  return (
    <p class="pending">
      <span>
        <span class="label">pending</span>
        <Text text={causeLabel(run) || 'scheduled run'} limit={120} />
        {cause === 'retry' && (
          <>
            , <Until atMs={dueMs} />
          </>
        )}{' '}
        <small>· tick {dateTime(tickMs)}</small>
      </span>
      <ActionButton action={{ type: 'cancel-run', run: id }} label="Cancel…" target={id} />
    </p>
  );
}

export function Run({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, tickMs, startedMs, endedMs, outcome, replica, error, resolvedBy, result } = run;
  const note = [causeLabel(run), resolvedBy && 'resolved by a later run'].filter(Boolean).join(', ');
  return (
    <li>
      <a
        class={`outcome ${outcomeClass(outcome)}`}
        href={itemLink('run', id)}
        aria-label={`${outcomeLabel(outcome)}: ${id}`}
      >
        {outcomeLabel(outcome)}
      </a>
      <span>
        <Ago atMs={tickMs} /> <small>{dateTime(tickMs)}</small>
      </span>
      <span class="figure">
        {endedMs !== undefined && replica !== '' && outcome !== 'skipped' && duration(endedMs - startedMs)}
      </span>
      <span>{replica !== '' && <Replica replica={replica} />}</span>
      <RunActions run={run} />
      {(note !== '' || error !== undefined) && (
        <span class="why">
          {note !== '' && (
            <span class="quiet">
              <Text text={note} limit={120} />{' '}
            </span>
          )}
          {error !== undefined && <ErrorText text={error} limit={200} />}
        </span>
      )}
      {result !== undefined && (
        <span class="why">
          <span class="quiet">Result </span>
          <span class="key">
            <Text text={result} limit={200} />
          </span>
        </span>
      )}
    </li>
  );
}
