/** The parts that the job list and the job page share. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { JobListRow, JobRow } from '../../state.js';
import { ActionButton } from '../components/action-dialog.js';
import { Ago, Until } from '../components/clock.js';
import { Label } from '../components/figures.js';
import { Text } from '../components/text.js';
import { TRIGGER_WARNINGS } from '../confirmations.js';
import { tickTime } from '../format.js';
import { JOB_LABELS } from '../labels.js';
import { describeSchedule, isCron } from '../schedule.js';

type Job = Omit<JobListRow, 'history'>;

/** The schedule in words, or as it is stored if it cannot be described. */
export function Schedule({ pattern, timeZone }: Pick<JobRow, 'pattern' | 'timeZone'>): JSX.Element {
  const words = useMemo(() => describeSchedule(pattern), [pattern]);
  return (
    <>
      {words === undefined ? (
        <Text text={pattern} limit={40} />
      ) : (
        <span title={isCron(pattern) ? pattern : undefined}>{words}</span>
      )}
      {timeZone !== undefined && <Text text={`, ${timeZone}`} limit={40} />}
    </>
  );
}

export function Ticks({
  ticks,
  zone,
}: {
  readonly ticks: readonly number[];
  readonly zone: string | undefined;
}): JSX.Element {
  return (
    <ol class="ticks" aria-label="Next ticks">
      {ticks.map((atMs) => (
        <li key={atMs}>
          {tickTime(atMs, zone)}{' '}
          <small>
            <Until atMs={atMs} />
          </small>
        </li>
      ))}
    </ol>
  );
}

export function JobConditions({ conditions, pausedBy, pausedMs }: Job): JSX.Element {
  return (
    <>
      {conditions
        .filter((condition) => condition !== 'scheduled')
        .map((condition) =>
          condition === 'paused' && pausedBy !== undefined ? (
            <span key={condition} class="label">
              paused by <Text text={pausedBy} limit={40} />
              {pausedMs !== undefined && (
                <>
                  , <Ago atMs={pausedMs} />
                </>
              )}
            </span>
          ) : (
            <Label key={condition} {...JOB_LABELS[condition]} />
          ),
        )}
    </>
  );
}

export function isPaused({ conditions }: Job): boolean {
  return conditions.includes('paused');
}

export function canPause(job: Job): boolean {
  return !isPaused(job) && !job.conditions.includes('finished');
}

export function JobActions(row: Job): JSX.Element {
  const { job, version, canTrigger, activity } = row;
  const warning = activity && TRIGGER_WARNINGS[activity];
  return (
    <>
      {canTrigger && (
        <ActionButton
          action={{ type: 'trigger-job', job, version }}
          warning={warning}
          label="Run…"
          target={job}
        />
      )}
      {/* one element for both, so that it keeps the focus */}
      {isPaused(row) ? (
        <ActionButton
          action={{ type: 'resume-job', job, version }}
          description={row.runsOnResume && 'The time of this one-off job has passed, so it runs now.'}
          label="Resume…"
          target={job}
        />
      ) : (
        canPause(row) && (
          <ActionButton action={{ type: 'pause-job', job, version }} label="Pause…" target={job} />
        )
      )}
    </>
  );
}
