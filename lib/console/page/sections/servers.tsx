/** The Servers section: health and latency of the lock servers. */
import type { JSX } from 'preact';
import type { ServerRow } from '../../state.js';
import { Rows, Section } from '../components/section.js';
import { Text } from '../components/text.js';
import { Sparkline } from '../components/sparkline.js';
import { count, duration } from '../format.js';

/** The minimum scale of the sparkline; lower latencies are healthy. */
const NOTABLE_MS = 2;

function Server({ server }: { readonly server: ServerRow }): JSX.Element {
  const { node, role, isUp, latencyMs, connections, version, error } = server;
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
      <Sparkline of={`server ${node}`} minScale={NOTABLE_MS} />
      <span class="figure">{isUp && latencyMs !== undefined ? duration(latencyMs) : ''}</span>
      {error !== undefined && (
        <span class="why">
          <Text text={error} limit={160} />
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
      <Rows
        of={servers}
        name="servers"
        variant="rows servers"
        row={(server) => <Server key={server.node} server={server} />}
      />
    </Section>
  );
}
