/** The first view: warnings, and the totals of each feature that is in use. */
import type { JSX } from 'preact';
import type { ConsoleSummary, JobCondition, JobTotals } from '../../state.js';
import { CountAge } from '../components/clock.js';
import { Figure, MessageCounts } from '../components/figures.js';
import { Section } from '../components/section.js';
import { TextLink } from '../components/text.js';
import { count } from '../format.js';
import { JOB_LABELS, QUEUE_LABELS } from '../labels.js';
import { listLink } from '../route.js';
import { Alerts } from '../sections/alerts.js';
import { Servers } from '../sections/servers.js';
import type { ViewProps } from './view-props.js';

function Jobs({
  totals,
  summary,
}: {
  readonly totals: JobTotals;
  readonly summary: ConsoleSummary;
}): JSX.Element {
  const { atMs, runningCount = 0 } = summary;
  const shown = (Object.keys(JOB_LABELS) as JobCondition[]).filter(
    (condition) => totals.conditions[condition],
  );
  const note = (
    <>
      {count(totals.count, 'job')}
      {runningCount > 0 && `, ${count(runningCount, 'run')} in progress`}
      <CountAge atMs={totals.countedMs ?? atMs} nowMs={atMs} />
    </>
  );
  return (
    <Section id="jobs" title="Jobs" href={listLink('jobs')} summary={note}>
      <span class="measures">
        {shown.map((condition) => (
          <Figure
            key={condition}
            value={totals.conditions[condition] ?? 0}
            of={JOB_LABELS[condition].name}
            tone={JOB_LABELS[condition].tone}
            href={listLink('jobs', { condition })}
          />
        ))}
      </span>
    </Section>
  );
}

export function Overview({ summary }: ViewProps): JSX.Element {
  const { jobTotals, queueTotals, instanceTotals, locks, timedOutKeys, servers, atMs } = summary;
  const { alive, lost, versions } = instanceTotals;
  return (
    <>
      <Alerts summary={summary} />
      {jobTotals && jobTotals.count > 0 && <Jobs totals={jobTotals} summary={summary} />}
      {queueTotals && (
        <Section
          id="queues"
          title="Queues"
          href={listLink('queues')}
          summary={count(queueTotals.count, 'queue')}
        >
          <MessageCounts {...queueTotals}>
            {queueTotals.pausedCount !== undefined && (
              <Figure
                value={queueTotals.pausedCount}
                of={queueTotals.pausedCount === 1 ? 'paused queue' : 'paused queues'}
                tone={QUEUE_LABELS.paused.tone}
                href={listLink('queues', { condition: 'paused' })}
              />
            )}
          </MessageCounts>
        </Section>
      )}
      <Section
        id="locks"
        title="Locks"
        href={listLink('locks')}
        summary={
          <>
            without internal ones
            <CountAge atMs={atMs - locks.ageMs} nowMs={atMs} />
          </>
        }
      >
        <span class="measures">
          <Figure value={locks.count - (locks.internal ?? 0)} of="in use" href={listLink('locks')} />
          <Figure
            value={locks.contended ?? 0}
            of="contended"
            href={listLink('locks', { show: 'contended' })}
          />
        </span>
        {timedOutKeys && (
          <ul class="timeouts" aria-label="Timeouts">
            {timedOutKeys.map(({ name, count: calls = 0 }) => (
              <li key={name}>
                <TextLink text={name} href={listLink('locks', { search: name })} />{' '}
                <small>{count(calls, 'call')} timed out in the last hour</small>
              </li>
            ))}
          </ul>
        )}
      </Section>
      {alive + lost > 0 && (
        <Section id="instances" title="Instances" href={listLink('instances')}>
          <span class="measures">
            <Figure value={alive} of="alive" />
            <Figure value={lost} of="lost" tone="bad" />
            {versions > 1 && <Figure value={versions} of="versions" tone="warn" />}
          </span>
        </Section>
      )}
      {servers.length > 0 && <Servers servers={servers} />}
    </>
  );
}
