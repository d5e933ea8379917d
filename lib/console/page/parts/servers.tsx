import type { JSX } from 'preact';
import type { ServerRow } from '../../state.js';
import { Rows, Section } from '../section.js';
import { Text } from '../text.js';
import { Trail } from '../trails.js';
import { count, took } from '../words.js';

/** What fills the picture of a latency: below it, all is well. */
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
      <Trail of={`server ${node}`} atLeast={NOTABLE_MS} />
      <span class="figure">{isUp && latencyMs !== undefined ? took(latencyMs) : ''}</span>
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
  const sum = up === servers.length ? 'all up' : `${up} of ${servers.length} up`;
  return (
    <Section part="servers" title="Servers" sum={sum}>
      <Rows
        of={servers}
        name="servers"
        look="rows servers"
        row={(server) => <Server key={server.node} server={server} />}
      />
    </Section>
  );
}
