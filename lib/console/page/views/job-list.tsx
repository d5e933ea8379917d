/** The list of declared and stored jobs, failures first. */
import type { JSX } from 'preact';
import { useContext, useLayoutEffect, useState } from 'preact/hooks';
import type { JobCondition, JobListRow } from '../../state.js';
import { ActionButton, DialogButton } from '../components/action-dialog.js';
import { Ago, CountAge, Until } from '../components/clock.js';
import { Filters, Pager, Search } from '../components/list-controls.js';
import { RunChart } from '../components/run-chart.js';
import { LoadStatus, View } from '../components/section.js';
import { ErrorText, TextLink } from '../components/text.js';
import { count, number } from '../format.js';
import { JOB_LABELS } from '../labels.js';
import { itemLink } from '../route.js';
import { canPause, isPaused, JobActions, JobConditions, Schedule } from '../sections/job-parts.js';
import { RerunAll } from '../sections/rerun-all.js';
import { CreateJob } from '../sections/schedule-forms.js';
import { StaleContext } from '../stale-context.js';
import { ActionCountContext, useResource } from '../use-resource.js';
import type { ViewProps } from './view-props.js';

/** Offered only if a live instance has a handler. */
function CreateButton(): JSX.Element | null {
  const { value: handlers = [] } = useResource('handlers', {}, { isChanging: ({ length }) => length === 0 });
  return handlers.length === 0 ? null : (
    <DialogButton label="New job…" dialog={<CreateJob handlers={handlers} />} />
  );
}

interface SelectionProps {
  readonly rows: readonly JobListRow[];
  readonly selected: ReadonlySet<string>;
  readonly onChange: (selected: ReadonlySet<string>) => void;
}

function selectionOf(rows: readonly JobListRow[]): { jobs: string[]; versions?: string[] } {
  const versions = rows.flatMap(({ version }) => version ?? []);
  return { jobs: rows.map(({ job }) => job), ...(versions.length === rows.length && { versions }) };
}

/** Each action applies to those of the selected and visible jobs on which it works. */
function SelectionBar({ rows, selected, onChange }: SelectionProps): JSX.Element {
  const chosen = rows.filter(({ job }) => selected.has(job));
  const isAll = chosen.length === rows.length;
  const runs = chosen.flatMap(({ rerun }) => rerun ?? []);
  const active = chosen.filter(canPause);
  const paused = chosen.filter(isPaused);
  const overdue = paused.filter(({ runsOnResume }) => runsOnResume).length;
  return (
    <div class="selection">
      <label>
        <input
          type="checkbox"
          checked={isAll}
          indeterminate={!isAll && chosen.length > 0}
          onChange={() => onChange(new Set(isAll ? [] : rows.map(({ job }) => job)))}
        />
        Select this page
      </label>
      <span class="steps prominent">
        {runs.length > 0 && (
          <ActionButton
            action={{ type: 'rerun-ticks', runs, ifLast: true }}
            label={`Rerun ${number(runs.length)}…`}
          />
        )}
        {active.length > 0 && (
          <ActionButton
            action={{ type: 'pause-jobs', ...selectionOf(active) }}
            label={`Pause ${number(active.length)}…`}
          />
        )}
        {paused.length > 0 && (
          <ActionButton
            action={{ type: 'resume-jobs', ...selectionOf(paused) }}
            warning={
              overdue > 0 ? `${count(overdue, 'one-off job')} whose time has passed will run now.` : undefined
            }
            label={`Resume ${number(paused.length)}…`}
          />
        )}
      </span>
    </div>
  );
}

interface JobProps {
  readonly row: JobListRow;
  /** Undefined for read-only viewers. */
  readonly isSelected: boolean | undefined;
  readonly onToggle: () => void;
}

function Job({ row, isSelected, onToggle }: JobProps): JSX.Element {
  const { job, history, conditions, lastRunMs, nextMs, error, rerun, isUnrecorded } = row;
  return (
    <li>
      <span class="name selectable">
        {isSelected !== undefined && (
          <input type="checkbox" aria-label={`Select ${job}`} checked={isSelected} onChange={onToggle} />
        )}
        <span>
          <TextLink text={job} href={itemLink('job', job)} /> <JobConditions {...row} />
          <small>
            <Schedule {...row} />
          </small>
          {error !== undefined && (
            <small class="bad">
              <ErrorText text={error} limit={160} />
            </small>
          )}
        </span>
      </span>
      {isUnrecorded && history.length === 0 ? (
        <small class="chart">keeps no history</small>
      ) : (
        <RunChart points={history} size="strip" />
      )}
      <span class="next" data-label="Next run">
        {conditions.includes('scheduled') && nextMs !== undefined && <Until atMs={nextMs} />}
      </span>
      <span class="last" data-label="Last run">
        {lastRunMs !== undefined && <Ago atMs={lastRunMs} />}
      </span>
      <span class="steps">
        {rerun !== undefined && (
          <ActionButton
            action={{ type: 'rerun-tick', run: rerun, ifLast: true }}
            label="Rerun…"
            target={job}
          />
        )}
        <JobActions {...row} />
      </span>
    </li>
  );
}

/** Phones and screen readers get the label of each cell instead. */
function Headings(): JSX.Element {
  return (
    <div class="headings" aria-hidden="true">
      <span>Job</span>
      <span>Recent runs</span>
      <span>Next run</span>
      <span>Last run</span>
    </div>
  );
}

export function JobList({ summary, route }: ViewProps): JSX.Element {
  const { write, atMs, isCounting, jobTotals } = summary;
  const { search, condition, offset } = route.parameters;
  const list = useResource('jobs', { search, condition, offset });
  const { value: page } = list;
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const actionCount = useContext(ActionCountContext);
  const isStale = useContext(StaleContext);
  useLayoutEffect(() => setSelected(new Set()), [search, condition, offset, actionCount]);
  const toggle = (job: string): void =>
    setSelected(
      new Set(selected.has(job) ? [...selected].filter((other) => other !== job) : [...selected, job]),
    );
  const choices = (Object.keys(JOB_LABELS) as JobCondition[]).map((value) => ({
    value,
    name: JOB_LABELS[value].name,
    count: jobTotals?.conditions[value] ?? 0,
  }));
  const note = (
    <>
      {count(jobTotals?.count ?? 0, 'job')}
      {isCounting ? ', still counting' : <CountAge atMs={jobTotals?.countedMs ?? atMs} nowMs={atMs} />}
    </>
  );
  const actions = (
    <>
      {page?.rerunCount !== undefined && (
        <DialogButton
          label="Rerun all matching…"
          dialog={<RerunAll search={search} condition={condition} />}
          isDisabled={isStale}
        />
      )}
      <CreateButton />
    </>
  );
  return (
    <View title="Jobs" summary={note} actions={write && actions}>
      <Search
        route={route}
        label="Search jobs by name"
        placeholder="Search by name, e.g. report:*"
        found={page?.count}
      />
      <Filters
        route={route}
        parameter="condition"
        label="Filter by condition"
        choices={[{ value: '', name: 'all', count: jobTotals?.count }, ...choices]}
      />
      <LoadStatus of={list} />
      {page?.rows.length === 0 && (
        <p class="quiet">{search || condition ? 'No jobs match.' : 'No jobs yet.'}</p>
      )}
      {write && page && page.rows.length > 0 && (
        <SelectionBar rows={page.rows} selected={selected} onChange={setSelected} />
      )}
      <div class="job-table">
        {page && page.rows.length > 0 && <Headings />}
        <ul class="rows jobs">
          {page?.rows.map((row) => (
            <Job
              key={row.job}
              row={row}
              isSelected={write ? selected.has(row.job) : undefined}
              onToggle={() => toggle(row.job)}
            />
          ))}
        </ul>
      </div>
      {page && <Pager route={route} name="jobs" page={page} />}
    </View>
  );
}
