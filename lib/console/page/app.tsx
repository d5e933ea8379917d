/** The root component: connects the summary feed and the address to the views and dialogs. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { ConsoleSummary } from '../state.js';
import { DialogContext, type DialogHost } from './components/action-dialog.js';
import { clock } from './components/clock.js';
import { ConnectionStatus } from './components/connection-status.js';
import { Navigation, titleOf } from './components/navigation.js';
import { BadgesContext, ReplicaBadges } from './components/replica-badges.js';
import { Text } from './components/text.js';
import { escaped } from './escape-text.js';
import { LatencyContext, LatencyHistory } from './latency-history.js';
import { useRoute } from './route.js';
import { StaleNotice } from './sections/stale-notice.js';
import { StaleContext } from './stale-context.js';
import { StateFeed, type ConnectionState } from './state-feed.js';
import { ActionCountContext } from './use-resource.js';
import { InstanceList } from './views/instance-list.js';
import { JobList } from './views/job-list.js';
import { JobPage } from './views/job-page.js';
import { LockList } from './views/lock-list.js';
import { Overview } from './views/overview.js';
import { QueueList } from './views/queue-list.js';
import { QueuePage } from './views/queue-page.js';
import { RunPage } from './views/run-page.js';
import { Unread } from './views/unread.js';
import type { ViewProps } from './views/view-props.js';

const VIEWS = {
  overview: Overview,
  jobs: JobList,
  job: JobPage,
  run: RunPage,
  queues: QueueList,
  queue: QueuePage,
  locks: LockList,
  instances: InstanceList,
  leaders: InstanceList,
  shards: InstanceList,
  servers: InstanceList,
};

/** Mounted anew for each view and item. Like a page load, that resets the scroll position and the focus. */
function Main({ summary, route, isLost }: ViewProps & { readonly isLost: boolean }): JSX.Element {
  const { stale, atMs } = summary;
  // Without any data, the counts of a view would all be zero.
  const isUnread = stale !== undefined && stale.sinceMs === undefined;
  const CurrentView = isUnread ? Unread : VIEWS[route.view];
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    main.current?.focus({ preventScroll: true });
    scrollTo({ top: 0, behavior: 'instant' });
  }, []);
  return (
    <main ref={main} tabIndex={-1}>
      {stale?.sinceMs !== undefined && (
        <StaleNotice reason="The lock server cannot be read." sinceMs={stale.sinceMs} />
      )}
      {!stale && isLost && <StaleNotice reason="This page is disconnected." sinceMs={atMs} />}
      <CurrentView summary={summary} route={route} />
    </main>
  );
}

export function App(): JSX.Element {
  const route = useRoute();
  const place = `${route.view} ${route.name}`;
  const [summary, setSummary] = useState<ConsoleSummary>();
  const [connection, setConnection] = useState<ConnectionState>({ is: 'opening' });
  const [dialog, setDialog] = useState<JSX.Element>();
  const [actionCount, setActionCount] = useState(0);
  const isLost = connection.is === 'lost';
  const isStale = isLost || summary?.stale !== undefined;
  const badges = useMemo(() => new ReplicaBadges(), []);
  const latencies = useMemo(() => new LatencyHistory(), []);
  const feed = useMemo(() => {
    const receive = (received: ConsoleSummary): void => {
      clock.update(received.atMs);
      badges.update(received.instanceTotals.names);
      latencies.update(received.servers);
      setSummary(received);
    };
    return new StateFeed(receive, setConnection);
  }, [badges, latencies]);
  const dialogs: DialogHost = {
    open: summary?.write === true ? setDialog : undefined,
    onAnswer: () => setActionCount((count) => count + 1),
    onClose: () => setDialog(undefined),
  };

  useEffect(() => {
    const syncConnection = (): void => (document.hidden ? feed.close() : feed.open());
    syncConnection();
    document.addEventListener('visibilitychange', syncConnection);
    return () => {
      document.removeEventListener('visibilitychange', syncConnection);
      feed.close();
    };
  }, [feed]);
  useLayoutEffect(() => setDialog(undefined), [place]);
  useLayoutEffect(() => {
    if (summary) document.title = escaped(titleOf(summary, route));
  }, [summary, route]);

  return (
    <BadgesContext.Provider value={badges}>
      <LatencyContext.Provider value={latencies}>
        <DialogContext.Provider value={dialogs}>
          <header class="top">
            <h1>{summary ? <Text text={summary.title} /> : 'Console'}</h1>
            {summary && <Navigation summary={summary} route={route} />}
            <ConnectionStatus connection={connection} isStale={isStale} onRetry={() => feed.open()} />
          </header>
          {summary?.write === false && (
            <aside class="access">You have read-only access, so payloads and results are hidden.</aside>
          )}
          <StaleContext.Provider value={isStale}>
            <ActionCountContext.Provider value={actionCount}>
              {summary && <Main key={place} summary={summary} route={route} isLost={isLost} />}
            </ActionCountContext.Provider>
            {dialog}
          </StaleContext.Provider>
        </DialogContext.Provider>
      </LatencyContext.Provider>
    </BadgesContext.Provider>
  );
}
