import type { JSX } from 'preact';
import type { ConsoleSummary } from '../../state.js';
import { count } from '../format.js';
import { listLink, type ListView, type Route } from '../route.js';

const TABS = {
  overview: 'Overview',
  jobs: 'Jobs',
  queues: 'Queues',
  locks: 'Locks',
  instances: 'Instances',
} as const satisfies Partial<Record<ListView, string>>;

type Tab = keyof typeof TABS;

const TAB_OF: Readonly<Record<Route['view'], Tab>> = {
  overview: 'overview',
  jobs: 'jobs',
  job: 'jobs',
  run: 'jobs',
  queues: 'queues',
  queue: 'queues',
  locks: 'locks',
  instances: 'instances',
  leaders: 'instances',
  shards: 'instances',
  servers: 'instances',
};

function warningCount({ alerts, problems }: ConsoleSummary): number {
  return alerts.length + problems.length;
}

/** The title of the browser tab and its history entry, as in `(2) Jobs · shop`. */
export function titleOf(summary: ConsoleSummary, { view, name }: Route): string {
  const warnings = warningCount(summary);
  const place = view === 'overview' ? '' : `${name || TABS[TAB_OF[view]]} · `;
  return `${warnings > 0 ? `(${warnings}) ` : ''}${place}${summary.title}`;
}

/** Leaves out the features that the application cannot have or does not use. */
export function Navigation({
  summary,
  route,
}: {
  readonly summary: ConsoleSummary;
  readonly route: Route;
}): JSX.Element {
  const current = TAB_OF[route.view];
  const warnings = warningCount(summary);
  const isUsed: Partial<Record<Tab, boolean>> = {
    jobs: summary.jobTotals !== undefined,
    queues: summary.queueTotals !== undefined,
  };
  return (
    <nav class="tabs" aria-label="Views">
      {(Object.keys(TABS) as Tab[])
        .filter((tab) => tab === current || isUsed[tab] !== false)
        .map((tab) => (
          <a key={tab} href={listLink(tab)} aria-current={tab === current ? 'page' : undefined}>
            {TABS[tab]}
            {tab === 'overview' && warnings > 0 && (
              <span class="tally" role="img" aria-label={count(warnings, 'warning')}>
                {warnings}
              </span>
            )}
          </a>
        ))}
    </nav>
  );
}
