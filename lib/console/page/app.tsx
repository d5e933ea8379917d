/** The root component: connects the state feed to the sections and dialogs. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleState } from '../state.js';
import { clock } from './components/clock.js';
import { warningsOf } from './warnings.js';
import { ReplicaBadges, BadgesContext } from './components/replica-badges.js';
import { StateFeed, type ConnectionState } from './state-feed.js';
import { Alerts } from './sections/alerts.js';
import { Jobs } from './sections/jobs.js';
import { Leaders } from './sections/leaders.js';
import { Locks } from './sections/locks.js';
import { Queues } from './sections/queues.js';
import { Replicas } from './sections/replicas.js';
import { RunPage } from './sections/run-page.js';
import { Servers } from './sections/servers.js';
import { Shards } from './sections/shards.js';
import { StaleNotice } from './sections/stale-notice.js';
import { useLinkedRun } from './run-link.js';
import { StaleContext } from './stale-context.js';
import { ActionCountContext, ConfirmContext, ActionDialog } from './components/action-dialog.js';
import { warningOf } from './confirmations.js';
import { Text } from './components/text.js';
import { SparklineHistory, SparklineContext } from './components/sparkline.js';
import { ConnectionStatus } from './components/connection-status.js';

function titleOf(state: ConsoleState): string {
  const problems = (state.missed?.length ?? 0) + warningsOf(state).length;
  return `${problems > 0 ? `(${problems}) ` : ''}${state.title}`;
}

function Sections({ state }: { readonly state: ConsoleState }): JSX.Element {
  const { replicas, servers, jobs, leaders, shards, queues } = state;
  return (
    <>
      <Alerts state={state} />
      {replicas && <Replicas replicas={replicas} />}
      {servers.length > 0 && <Servers servers={servers} />}
      {jobs && <Jobs jobs={jobs} nowMs={state.atMs} />}
      {leaders && <Leaders leaders={leaders} />}
      {shards && <Shards shards={shards} />}
      {queues && <Queues queues={queues} />}
      <Locks state={state} />
    </>
  );
}

/** The overview stays mounted behind a run page, so that its open lists and filters survive. */
function Main({ state, isLost }: { readonly state: ConsoleState; readonly isLost: boolean }): JSX.Element {
  const run = useLinkedRun();
  const { stale, atMs, jobs = [] } = state;
  useEffect(() => document.getElementById(location.hash.slice(1))?.focus(), [run]);
  return (
    <>
      {stale && <StaleNotice reason="The lock server cannot be read." sinceMs={stale.sinceMs} />}
      {!stale && isLost && <StaleNotice reason="This page is disconnected." sinceMs={atMs} />}
      {run !== undefined && <RunPage key={run} id={run} jobs={jobs} nowMs={atMs} />}
      <div class="overview" hidden={run !== undefined}>
        <Sections state={state} />
      </div>
    </>
  );
}

export function App(): JSX.Element {
  const [state, setState] = useState<ConsoleState>();
  const [connection, setConnection] = useState<ConnectionState>({ is: 'opening' });
  const [action, setAction] = useState<ConsoleAction>();
  const [actionCount, setActionCount] = useState(0);
  const isLost = connection.is === 'lost';
  const isStale = isLost || state?.stale !== undefined;
  const badges = useMemo(() => new ReplicaBadges(), []);
  const sparklines = useMemo(() => new SparklineHistory(), []);
  const feed = useMemo(() => {
    const receive = (received: ConsoleState): void => {
      clock.update(received.atMs);
      badges.update(received);
      sparklines.update(received);
      document.title = titleOf(received);
      setState(received);
    };
    return new StateFeed(receive, setConnection);
  }, [badges, sparklines]);

  useEffect(() => {
    const syncConnection = (): void => (document.hidden ? feed.close() : feed.open());
    syncConnection();
    document.addEventListener('visibilitychange', syncConnection);
    return () => {
      document.removeEventListener('visibilitychange', syncConnection);
      feed.close();
    };
  }, [feed]);

  return (
    <BadgesContext.Provider value={badges}>
      <SparklineContext.Provider value={sparklines}>
        <ConfirmContext.Provider value={state?.write === true ? setAction : undefined}>
          <header class="top">
            <h1>{state ? <Text text={state.title} /> : 'Console'}</h1>
            <ConnectionStatus connection={connection} isStale={isStale} onRetry={() => feed.open()} />
          </header>
          <StaleContext.Provider value={isStale}>
            <ActionCountContext.Provider value={actionCount}>
              <main>{state && <Main state={state} isLost={isLost} />}</main>
            </ActionCountContext.Provider>
            {action && (
              <ActionDialog
                action={action}
                warning={warningOf(action, state?.jobs)}
                onAnswer={() => setActionCount((count) => count + 1)}
                onClose={() => setAction(undefined)}
              />
            )}
          </StaleContext.Provider>
        </ConfirmContext.Provider>
      </SparklineContext.Provider>
    </BadgesContext.Provider>
  );
}
