/** The page of one job: its current problem, schedule, payload and runs. */
import type { JSX } from 'preact';
import type { JobDetails, JobRules, RunRow } from '../../state.js';
import { ActionButton, DialogButton } from '../components/action-dialog.js';
import { Ago, Since } from '../components/clock.js';
import { Filters, Pager } from '../components/list-controls.js';
import { Replica } from '../components/replica-badges.js';
import { RunChart } from '../components/run-chart.js';
import { Fact, LoadStatus, Section, View } from '../components/section.js';
import { ErrorText, Text } from '../components/text.js';
import { DELETE_WARNING } from '../confirmations.js';
import { count, dateTime, duration, exactDuration, number } from '../format.js';
import { outcomeLabel } from '../outcomes.js';
import { itemLink, listLink, type Route } from '../route.js';
import { isCron } from '../schedule.js';
import { JobActions, JobConditions, Schedule, Ticks } from '../sections/job-parts.js';
import { PendingRun, Run, RunActions } from '../sections/runs.js';
import { EditSchedule } from '../sections/schedule-forms.js';
import { ONCE, useResource } from '../use-resource.js';
import type { ViewProps } from './view-props.js';

function Problem({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, outcome, tickMs, error, replica } = run;
  return (
    <section class="banner bad problem" aria-labelledby="problem-title">
      <header>
        <h3 id="problem-title">
          {outcomeLabel(outcome)} <Ago atMs={tickMs} />
        </h3>
        <RunActions run={run} />
      </header>
      {error !== undefined && (
        <p>
          <ErrorText text={error} limit={500} />
        </p>
      )}
      {replica !== '' && <a href={itemLink('run', id)}>View the stack trace and log</a>}
    </section>
  );
}

function Stalled({ run }: { readonly run: RunRow }): JSX.Element {
  const { id, outcome, startedMs, replica, error } = run;
  const isHung = outcome === 'running';
  return (
    <section class="banner bad problem" aria-labelledby="stalled-title">
      <header>
        <h3 id="stalled-title">
          {isHung ? (
            <>
              A run has not ended for <Since atMs={startedMs} />
            </>
          ) : (
            'Its ticks keep being skipped'
          )}
        </h3>
        {isHung && <RunActions run={run} />}
      </header>
      <p>{isHung ? <Replica replica={replica} /> : <ErrorText text={error ?? ''} limit={500} />}</p>
      {isHung ? (
        <a href={itemLink('run', id)}>View its log</a>
      ) : (
        <a href={listLink('locks')}>View the locks</a>
      )}
    </section>
  );
}

const OVERLAPS: Readonly<Record<string, string>> = {
  allow: 'allow: runs may overlap',
  skip: 'skip: no tick starts during a run',
  queue: 'queue: a tick waits for the run before it',
};

function retryLabel(retry: JobRules['retry']): string {
  if (retry === undefined) return 'none';
  if (retry === 'crash') return 'only after a crash';
  const { times, backoffMs, maxBackoffMs } = retry;
  if (maxBackoffMs !== undefined)
    return `${count(times, 'time')}, after ${exactDuration(backoffMs)}, doubling up to ${exactDuration(maxBackoffMs)}`;
  return `${count(times, 'time')}, ${backoffMs === 0 ? 'at once' : `after ${exactDuration(backoffMs)}`}`;
}

function Rules({ retry, overlap, misfire, atMostMs }: JobRules): JSX.Element {
  return (
    <>
      <Fact name="Retry">{retryLabel(retry)}</Fact>
      <Fact name="Overlap">{OVERLAPS[overlap] ?? overlap}</Fact>
      <Fact name="Misfire">{misfire ?? 'last, if under 5 min late'}</Fact>
      {atMostMs !== undefined && <Fact name="Time limit">{exactDuration(atMostMs)}</Fact>}
    </>
  );
}

function ScheduleSection({ details }: { readonly details: JobDetails }): JSX.Element {
  const { job, pattern, zone, nextTicks, override, handler, instances, canReschedule, version, rules } =
    details;
  const isStopped = details.conditions.includes('stopped');
  return (
    <Section id="schedule" title="Schedule">
      <div class="lead">
        <strong>
          <Schedule pattern={pattern} />
        </strong>
        <span class="steps prominent">
          {canReschedule && (
            <DialogButton label="Edit schedule…" target={job} dialog={<EditSchedule {...details} />} />
          )}
          {override && (
            <ActionButton action={{ type: 'reset-schedule', job, version }} label="Reset…" target={job} />
          )}
        </span>
      </div>
      {override && (
        <p>
          <span class="label">overridden</span>by <Text text={override.by} limit={40} />.{' '}
          {override.original && (
            <>
              Original: <Schedule {...override.original} />.
            </>
          )}
        </p>
      )}
      <dl class="facts">
        {isCron(pattern) && (
          <Fact name="Cron expression">
            <span class="key">
              <Text text={pattern} />
            </span>
          </Fact>
        )}
        {isCron(pattern) && zone !== undefined && (
          <Fact name="Time zone">
            <Text text={zone} />
          </Fact>
        )}
        <Fact name="Handler">{handler === undefined ? 'declared in code' : <Text text={handler} />}</Fact>
        <Fact name="Live instances">{number(instances)}</Fact>
        {rules && <Rules {...rules} />}
      </dl>
      <h3>Next ticks</h3>
      {nextTicks.length === 0 ? (
        <p class="quiet">{isStopped ? 'None, because every instance has stopped its timer.' : 'None.'}</p>
      ) : (
        <Ticks ticks={nextTicks} zone={zone} />
      )}
    </Section>
  );
}

/** Read only when it changes, because it may be as large as the rest of an update. */
function Payload({ job, version }: { readonly job: string; readonly version: string }): JSX.Element {
  const payload = useResource('payload', { job }, { ...ONCE, version });
  return (
    <Section id="payload" title="Payload">
      <LoadStatus of={payload} />
      {payload.value && <pre>{payload.value.data}</pre>}
    </Section>
  );
}

function History({ history }: JobDetails): JSX.Element | null {
  const [first, last] = [history[0], history.at(-1)];
  if (!first || !last) return null;
  const longestMs = Math.max(...history.map(([, durationMs]) => durationMs));
  return (
    <Section id="history" title="History" summary="duration and outcome">
      <RunChart points={history} size="wide" />
      <p class="caption">
        <small>
          {count(history.length, 'run')} since {dateTime(first[2])}
        </small>
        <small>
          longest {duration(longestMs)}, latest {duration(last[1])}
        </small>
      </p>
    </Section>
  );
}

function Runs({ details, route }: { readonly details: JobDetails; readonly route: Route }): JSX.Element {
  const { pending, outcomes, runs, isUnrecorded } = details;
  const { outcome: selected } = route.parameters;
  const counts = Object.entries({ ...(selected && { [selected]: 0 }), ...outcomes });
  const total = counts.reduce((sum, [, times]) => sum + times, 0);
  const choices = counts.map(([value, times]) => ({ value, name: outcomeLabel(value), count: times }));
  return (
    <Section id="runs" title="Runs" summary="newest first">
      {pending.map((run) => (
        <PendingRun key={run.id} run={run} />
      ))}
      {total > 0 && (
        <Filters
          route={route}
          parameter="outcome"
          label="Filter by outcome"
          choices={[{ value: '', name: 'All', count: total }, ...choices]}
        />
      )}
      {isUnrecorded && <p class="quiet">This job runs too often to keep a history of its scheduled runs.</p>}
      {runs.count === 0 && total > 0 && <p class="quiet">No runs have this outcome.</p>}
      {total === 0 && !isUnrecorded && <p class="quiet">No runs yet.</p>}
      <ul class="runs">
        {runs.rows.map((run) => (
          <Run key={run.id} run={run} />
        ))}
      </ul>
      <Pager route={route} name="runs" page={runs} />
    </Section>
  );
}

export function JobPage({ route }: ViewProps): JSX.Element {
  const { name, parameters } = route;
  const resource = useResource('job', { name, outcome: parameters['outcome'], offset: parameters['offset'] });
  const { value: details } = resource;
  const actions = details && (
    <>
      <JobActions {...details} />
      {details.canDelete && (
        <ActionButton
          action={{ type: 'delete-job', job: name, version: details.version }}
          warning={details.conditions.includes('running') ? DELETE_WARNING : undefined}
          label="Delete…"
          target={name}
        />
      )}
    </>
  );
  return (
    <View
      title={<Text text={name} limit={200} />}
      summary={details && <JobConditions {...details} />}
      actions={actions}
    >
      <LoadStatus of={resource} />
      {details && (
        <>
          {details.problem && <Problem run={details.problem} />}
          {details.stalled && <Stalled run={details.stalled} />}
          <ScheduleSection details={details} />
          {details.payloadVersion !== undefined && <Payload job={name} version={details.payloadVersion} />}
          <History {...details} />
          <Runs details={details} route={route} />
        </>
      )}
    </View>
  );
}
