import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { RunRow } from '../../state.js';
import { CallError, readRuns } from '../call.js';
import { Ago } from '../clock.js';
import { Replica } from '../crew.js';
import { lookOf, outcomeInWords } from '../outcomes.js';
import { Step } from '../step-dialog.js';
import { Text } from '../text.js';
import { exact, took } from '../words.js';

const CAUSES: Readonly<Record<string, string>> = {
  cron: '',
  manual: 'triggered manually',
  retry: 'retry',
  misfire: 'catch-up',
  after: 'after another job',
};

function storyOf({ cause, attempt, by, cancelledBy }: RunRow): string {
  const why = CAUSES[cause] ?? cause;
  return [
    why + (by === undefined ? '' : ` by ${by}`),
    attempt > 1 ? `attempt ${attempt}` : '',
    cancelledBy === undefined ? '' : `cancelled by ${cancelledBy}`,
  ]
    .filter((part) => part !== '')
    .join(', ');
}

function Run({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, tickMs, startedMs, endedMs, outcome, replica, error, cancelledBy } = run;
  const story = storyOf(run);
  return (
    <li>
      <span class={`outcome ${lookOf(run)}`}>{outcomeInWords(run)}</span>
      <span>
        <Ago atMs={tickMs} /> <small>{exact(tickMs)}</small>
      </span>
      <span class="figure">
        {endedMs !== undefined && replica !== '' && outcome !== 'skipped' && took(endedMs - startedMs)}
      </span>
      <span>{replica !== '' && <Replica replica={replica} />}</span>
      {(story !== '' || error !== undefined) && (
        <span class="why">
          {story !== '' && (
            <span class="quiet">
              <Text text={story} limit={120} />{' '}
            </span>
          )}
          {error !== undefined && <Text text={error} limit={200} />}
        </span>
      )}
      {outcome === 'running' && cancelledBy === undefined && (
        <Step action={{ type: 'cancel-run', run: id }} says="Cancel…" of={id} />
      )}
    </li>
  );
}

interface RunsProps {
  readonly job: string;
  /** Another one means that there is something new. */
  readonly version: string;
}

/** What became of a job lately, the newest first. */
export function Runs({ job, version }: RunsProps): JSX.Element {
  const [runs, setRuns] = useState<readonly RunRow[]>();
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    let isWanted = true;
    readRuns(job).then(
      (rows) => {
        if (!isWanted) return;
        setRuns(rows);
        setProblem(undefined);
      },
      (error: unknown) => {
        if (isWanted) setProblem(error instanceof CallError ? error.message : 'Could not load the runs.');
      },
    );
    return () => {
      isWanted = false;
    };
  }, [job, version]);

  if (problem !== undefined) return <p role="alert">{problem}</p>;
  if (!runs) return <p class="quiet">Loading…</p>;
  if (runs.length === 0) return <p class="quiet">No runs yet.</p>;
  return (
    <ul class="runs">
      {runs.map((run) => (
        <Run key={run.id} run={run} />
      ))}
    </ul>
  );
}
