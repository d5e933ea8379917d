/** The Servers section: health and latency of the lock servers. */
import type { JSX } from 'preact';
import { useContext } from 'preact/hooks';
import type { ServerRow } from '../../state.js';
import { Section } from '../components/section.js';
import { ErrorText, Text } from '../components/text.js';
import { Sparkline } from '../components/sparkline.js';
import { count, duration } from '../format.js';
import { LatencyContext } from '../latency-history.js';

/** The minimum scale of the sparkline; lower latencies are healthy. */
const NOTABLE_MS = 2;

function Server({ server }: { readonly server: ServerRow }): JSX.Element {
  const { node, role, isUp, latencyMs, connections, version, error } = server;
  const latencies = useContext(LatencyContext);
  const facts = [
    role,
    ...(version === undefined ? [] : [version]),
    ...(connections === undefined ? [] : [count(connections, 'connection')]),
  ];
  return (
    <li>
      <span class={`lamp ${isUp ? 'on' : 'off'}`}>{isUp ? 'up' : 'down'}</span>
      <span class="name">
        <Text text={node} />
        <small>
          <Text text={facts.join(' · ')} />
        </small>
      </span>
      <Sparkline values={latencies.of(node)} minScale={NOTABLE_MS} />
      <span class="figure">{isUp && latencyMs !== undefined ? duration(latencyMs) : ''}</span>
      {error !== undefined && (
        <span class="why">
          <ErrorText text={error} limit={160} />
        </span>
      )}
    </li>
  );
}

export function Servers({ servers }: { readonly servers: readonly ServerRow[] }): JSX.Element {
  const up = servers.filter(({ isUp }) => isUp).length;
  const summary = up === servers.length ? 'all up' : `${up} of ${servers.length} up`;
  return (
    <Section id="servers" title="Servers" summary={summary}>
      <ul class="rows servers">
        {servers.map((server) => (
          <Server key={server.node} server={server} />
        ))}
      </ul>
    </Section>
  );
}
