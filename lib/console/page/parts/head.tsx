import type { JSX } from 'preact';
import { useContext } from 'preact/hooks';
import type { ConsoleState, RunRow } from '../../state.js';
import { Ago } from '../clock.js';
import { concernsOf } from '../concerns.js';
import { Rows } from '../section.js';
import { StaleContext } from '../stale-context.js';
import { Step } from '../step-dialog.js';
import { Text } from '../text.js';
import { count, exact } from '../words.js';

function MissedRun({ run }: { readonly run: RunRow }): JSX.Element {
  return (
    <li key={run.id}>
      <span class="name">
        <Text text={run.job} />
      </span>
      <span class="when">
        was due <Ago atMs={run.tickMs} />
        <small>{exact(run.tickMs)}</small>
      </span>
      <span class="steps">
        {run.canRerun && <Step action={{ type: 'rerun-tick', run: run.id }} says="Run now…" of={run.job} />}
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

/** What was due and did not run, before all else. A change of its heading is read out. */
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

export function Head({ state }: { readonly state: ConsoleState }): JSX.Element {
  const concerns = concernsOf(state);
  return (
    <>
      <Missed state={state} />
      {concerns.length > 0 && (
        <Rows
          of={concerns}
          name="warnings"
          look="concerns"
          limit={8}
          row={({ part, says }) => (
            <li key={says}>
              <Text text={says} limit={160} />
              {part !== undefined && (
                <a href={`#${part}`} aria-label={`View ${part}`}>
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
