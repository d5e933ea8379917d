import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { JobRow, PendingRunRow, RunRow } from '../../state.js';
import { readRuns } from '../api.js';
import { Ago, Until } from '../components/clock.js';
import { Replica } from '../components/replica-badges.js';
import { causeLabel, outcomeClass, OUTCOME_NAMES, outcomeLabel } from '../outcomes.js';
import { runLink } from '../run-link.js';
import { ActionButton } from '../components/action-dialog.js';
import { Text } from '../components/text.js';
import { useResource } from '../use-resource.js';
import { dateTime, duration } from '../format.js';

export function RunActions({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, outcome, cancelledBy, canRerun } = run;
  return (
    <span class="steps">
      {canRerun && <ActionButton action={{ type: 'rerun-tick', run: id }} label="Rerun…" target={id} />}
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

function Run({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, tickMs, startedMs, endedMs, outcome, replica, error, resolvedBy } = run;
  const note = [causeLabel(run), resolvedBy && 'resolved by a later run'].filter(Boolean).join(', ');
  return (
    <li>
      <a class={`outcome ${outcomeClass(run)}`} href={runLink(id)} aria-label={`${outcomeLabel(run)}: ${id}`}>
        {outcomeLabel(run)}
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
          {error !== undefined && <Text text={error} limit={200} />}
        </span>
      )}
    </li>
  );
}

/** The recorded runs of a job, newest first. */
export function Runs({ job }: { readonly job: JobRow }): JSX.Element {
  const { value: runs, problem } = useResource(() => readRuns(job.job), JSON.stringify(job));
  const [filter, setFilter] = useState('');

  if (problem !== undefined) return <p role="alert">{problem}</p>;
  if (!runs) return <p class="quiet">Loading…</p>;
  if (runs.length === 0) return <p class="quiet">No runs yet.</p>;
  const matching = (outcome: string): readonly RunRow[] =>
    runs.filter((run) => outcome === '' || run.outcome === outcome);
  return (
    <>
      <label class="filter">
        Outcome
        <select value={filter} onChange={(event) => setFilter(event.currentTarget.value)}>
          {Object.entries({ '': 'All', ...OUTCOME_NAMES }).map(([outcome, name]) => (
            <option key={outcome} value={outcome}>{`${name} (${matching(outcome).length})`}</option>
          ))}
        </select>
      </label>
      {matching(filter).length === 0 && <p class="quiet">No runs have this outcome.</p>}
      <ul class="runs">
        {matching(filter).map((run) => (
          <Run key={run.id} run={run} />
        ))}
      </ul>
    </>
  );
}
