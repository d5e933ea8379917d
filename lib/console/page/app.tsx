import type { JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleState } from '../state.js';
import { clock } from './clock.js';
import { concernsOf } from './concerns.js';
import { Crew, CrewContext } from './crew.js';
import { Feed, type Link } from './feed.js';
import { Head } from './parts/head.js';
import { Jobs } from './parts/jobs.js';
import { Leaders } from './parts/leaders.js';
import { Locks } from './parts/locks.js';
import { Queues } from './parts/queues.js';
import { Replicas } from './parts/replicas.js';
import { RunPage } from './parts/run-page.js';
import { Servers } from './parts/servers.js';
import { Shards } from './parts/shards.js';
import { StaleNotice } from './parts/stale-notice.js';
import { useLinkedRun } from './run-link.js';
import { StaleContext } from './stale-context.js';
import { ActionCountContext, AskContext, StepDialog } from './step-dialog.js';
import { warningOf } from './steps.js';
import { Text } from './text.js';
import { Trails, TrailsContext } from './trails.js';
import { Wire } from './wire.js';

function titleOf(state: ConsoleState): string {
  const problems = (state.missed?.length ?? 0) + concernsOf(state).length;
  return `${problems > 0 ? `(${problems}) ` : ''}${state.title}`;
}

function Parts({ state }: { readonly state: ConsoleState }): JSX.Element {
  const { replicas, servers, jobs, leaders, shards, queues } = state;
  return (
    <>
      <Head state={state} />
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
        <Parts state={state} />
      </div>
    </>
  );
}

export function App(): JSX.Element {
  const [state, setState] = useState<ConsoleState>();
  const [link, setLink] = useState<Link>({ is: 'opening' });
  const [action, setAction] = useState<ConsoleAction>();
  const [actionCount, setActionCount] = useState(0);
  const isLost = link.is === 'lost';
  const isStale = isLost || state?.stale !== undefined;
  const crew = useMemo(() => new Crew(), []);
  const trails = useMemo(() => new Trails(), []);
  const feed = useMemo(() => {
    const hear = (heard: ConsoleState): void => {
      clock.learn(heard.atMs);
      crew.learn(heard);
      trails.learn(heard);
      document.title = titleOf(heard);
      setState(heard);
    };
    return new Feed(hear, setLink);
  }, [crew, trails]);

  useEffect(() => {
    const look = (): void => (document.hidden ? feed.close() : feed.open());
    look();
    document.addEventListener('visibilitychange', look);
    return () => {
      document.removeEventListener('visibilitychange', look);
      feed.close();
    };
  }, [feed]);

  return (
    <CrewContext.Provider value={crew}>
      <TrailsContext.Provider value={trails}>
        <AskContext.Provider value={state?.write === true ? setAction : undefined}>
          <header class="top">
            <h1>{state ? <Text text={state.title} /> : 'Console'}</h1>
            <Wire link={link} isStale={isStale} onRetry={() => feed.open()} />
          </header>
          <StaleContext.Provider value={isStale}>
            <ActionCountContext.Provider value={actionCount}>
              <main>{state && <Main state={state} isLost={isLost} />}</main>
            </ActionCountContext.Provider>
            {action && (
              <StepDialog
                action={action}
                warning={warningOf(action, state?.jobs)}
                onAnswer={() => setActionCount((count) => count + 1)}
                onClose={() => setAction(undefined)}
              />
            )}
          </StaleContext.Provider>
        </AskContext.Provider>
      </TrailsContext.Provider>
    </CrewContext.Provider>
  );
}
