/** The dialog that reruns the failed or missed tick of every job in a search. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ConsoleAnswer, RerunList } from '../../state.js';
import { act, ApiError, read } from '../api.js';
import { ActionDialog } from '../components/action-dialog.js';
import { LoadStatus } from '../components/section.js';
import { count, number } from '../format.js';
import type { Resource } from '../use-resource.js';

/** The most that one action accepts. */
const RUNS_PER_REQUEST = 100;

/** Stops at the first request that fails as a whole or meets an outage, because the next would fail too. */
async function rerun(runs: readonly string[], onProgress: (sent: number) => void): Promise<ConsoleAnswer> {
  const failures: string[] = [];
  let requested = 0;
  for (let sent = 0; sent < runs.length; sent += RUNS_PER_REQUEST) {
    onProgress(sent);
    const batch = runs.slice(sent, sent + RUNS_PER_REQUEST);
    const answer = await act({ type: 'rerun-ticks', runs: batch, ifLast: true });
    failures.push(...(answer.failures ?? []));
    if (answer.isUnknown || (!answer.done && !answer.failures)) {
      const says = `Stopped after ${number(requested)} of ${count(runs.length, 'run')}. ${answer.says}`;
      return { ...answer, says, failures };
    }
    requested += batch.length - (answer.failures?.length ?? 0);
  }
  const part = failures.length > 0 ? `${number(requested)} of ` : '';
  const says = `Requested a rerun of ${part}${count(runs.length, 'run')}.`;
  return { done: failures.length === 0, says, failures };
}

interface RerunAllProps {
  readonly search: string | undefined;
  readonly condition: string | undefined;
}

/** Reads the runs once, so that a job that fails while the dialog is open is not rerun unseen. */
export function RerunAll({ search, condition }: RerunAllProps): JSX.Element {
  const [list, setList] = useState<Resource<RerunList>>({});
  const [sent, setSent] = useState<number>();
  useEffect(() => {
    read('reruns', { search, condition }).then(
      (value) => setList({ value }),
      (error: unknown) =>
        setList({ problem: error instanceof ApiError ? error.message : 'Could not load the data.' }),
    );
  }, [search, condition]);
  const { runs = [], count: total = 0 } = list.value ?? {};
  const filters = [search && `named "${search}"`, condition && `in the condition "${condition}"`];
  const subject = list.value ? [count(runs.length, 'job'), ...filters].filter(Boolean).join(' ') : '';
  return (
    <ActionDialog
      action={{ type: 'rerun-ticks', runs }}
      subject={subject}
      isValid={runs.length > 0}
      perform={() => rerun(runs, setSent)}
    >
      <LoadStatus of={list} />
      <p class="quiet">
        Paused jobs are left out.
        {total > runs.length && ` Repeat this for the other ${count(total - runs.length, 'job')}.`}
      </p>
      {sent !== undefined && <progress aria-label="Reruns requested" value={sent} max={runs.length} />}
    </ActionDialog>
  );
}
