/** The top of the page: missed runs and warnings. */
import type { JSX } from 'preact';
import { useContext } from 'preact/hooks';
import type { ConsoleState, RunRow } from '../../state.js';
import { Ago } from '../components/clock.js';
import { warningsOf } from '../warnings.js';
import { Rows } from '../components/section.js';
import { StaleContext } from '../stale-context.js';
import { ActionButton } from '../components/action-dialog.js';
import { Text } from '../components/text.js';
import { count, dateTime } from '../format.js';

function MissedRun({ run }: { readonly run: RunRow }): JSX.Element {
  return (
    <li key={run.id}>
      <span class="name">
        <Text text={run.job} />
      </span>
      <span class="when">
        was due <Ago atMs={run.tickMs} />
        <small>{dateTime(run.tickMs)}</small>
      </span>
      <span class="steps">
        {run.canRerun && (
          <ActionButton action={{ type: 'rerun-tick', run: run.id }} label="Run now…" target={run.job} />
        )}
        {run.nextAttempt !== undefined && <span class="label">rerun in progress</span>}
      </span>
      {run.error !== undefined && (
        <span class="why">
          <Text text={run.error} limit={120} />
        </span>
      )}
    </li>
  );
}

/** Screen readers announce changes to its heading. */
function Missed({ state }: { readonly state: ConsoleState }): JSX.Element | null {
  const isStale = useContext(StaleContext);
  const { missed = [] } = state;
  const isCalm = missed.length === 0;
  if (isCalm && isStale) return null;
  const calm = state.missed ? 'No missed runs.' : 'The console is up to date.';
  return (
    <section class={isCalm ? 'calm' : 'banner'} aria-labelledby="missed-title">
      <h2 id="missed-title" aria-live="polite">
        {isCalm ? calm : count(missed.length, 'missed run')}
      </h2>
      {!isCalm && (
        <Rows of={missed} name="runs" limit={5} row={(run) => <MissedRun key={run.id} run={run} />} />
      )}
    </section>
  );
}

export function Alerts({ state }: { readonly state: ConsoleState }): JSX.Element {
  const warnings = warningsOf(state);
  return (
    <>
      <Missed state={state} />
      {warnings.length > 0 && (
        <Rows
          of={warnings}
          name="warnings"
          variant="concerns"
          limit={8}
          row={({ section, message }) => (
            <li key={message}>
              <Text text={message} limit={160} />
              {section !== undefined && (
                <a href={`#${section}`} aria-label={`View ${section}`}>
                  View
                </a>
              )}
            </li>
          )}
        />
      )}
    </>
  );
}
