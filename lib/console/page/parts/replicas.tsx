import type { JSX } from 'preact';
import type { ReplicaRow } from '../../state.js';
import { Ago, Since } from '../clock.js';
import { Replica } from '../crew.js';
import { Rows, Section } from '../section.js';
import { Text } from '../text.js';

/** The version of most replicas that are alive; the others are deployed anew, or were forgotten. */
function usualVersion(replicas: readonly ReplicaRow[]): string | undefined {
  const times = new Map<string, number>();
  for (const { isAlive, version } of replicas)
    if (isAlive && version !== undefined) times.set(version, (times.get(version) ?? 0) + 1);
  return [...times].sort(([, a], [, b]) => b - a)[0]?.[0];
}

export function Replicas({ replicas }: { readonly replicas: readonly ReplicaRow[] }): JSX.Element {
  const usual = usualVersion(replicas);
  const living = replicas.filter(({ isAlive }) => isAlive);
  const versions = new Set(living.flatMap(({ version }) => version ?? [])).size;
  const sum = `${living.length} alive${versions > 1 ? `, ${versions} versions` : ''}`;
  const row = ({ replica, isAlive, startedMs, heardMs, version }: ReplicaRow): JSX.Element => (
    <li key={replica} class={isAlive ? '' : 'bad'}>
      <Replica replica={replica} />
      {version !== undefined && (
        <span class={version === usual ? 'version' : 'version other'}>
          <Text text={version} limit={40} />
        </span>
      )}
      <span class="quiet">
        {isAlive ? (
          startedMs !== undefined && (
            <>
              up for <Since atMs={startedMs} />
            </>
          )
        ) : (
          <>
            last heartbeat <Ago atMs={heardMs} />
          </>
        )}
      </span>
    </li>
  );
  return (
    <Section part="replicas" title="Replicas" sum={sum}>
      {replicas.length === 0 ? (
        <p class="quiet">No heartbeats yet.</p>
      ) : (
        <Rows
          of={[...living, ...replicas.filter(({ isAlive }) => !isAlive)]}
          name="replicas"
          look="cards"
          row={row}
        />
      )}
    </Section>
  );
}
