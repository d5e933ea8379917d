import type { JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { DeadLetterRow, QueueRow } from '../../state.js';
import { readDeadLetters } from '../api.js';
import { Ago } from '../components/clock.js';
import { ActionCountContext, ActionButton } from '../components/action-dialog.js';
import { Text } from '../components/text.js';
import { useResource } from '../use-resource.js';
import { count } from '../format.js';

function DeadLetter({ queue, row }: { readonly queue: string; readonly row: DeadLetterRow }): JSX.Element {
  const { id, key, reason, deliveries, diedMs, error, data } = row;
  return (
    <li>
      <span class="name">
        <span class="key">
          <Text text={id} />
        </span>
        <small>
          <Ago atMs={diedMs} /> · <Text text={reason} /> · {count(deliveries, 'delivery', 'deliveries')}
          {key !== undefined && <Text text={` · key ${key}`} />}
        </small>
      </span>
      <span class="steps">
        <ActionButton action={{ type: 'retry-dead-letter', queue, id }} label="Retry…" target={id} />
        <ActionButton action={{ type: 'delete-dead-letter', queue, id }} label="Delete…" target={id} />
      </span>
      {error !== undefined && (
        <span class="why bad">
          <Text text={error} limit={200} />
        </span>
      )}
      {data !== undefined && (
        <code class="why">
          <Text text={data} limit={200} />
        </code>
      )}
    </li>
  );
}

/** The dead letters of a queue, oldest first. */
export function DeadLetters({ queue, dead }: QueueRow): JSX.Element {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const after = cursors.at(-1);
  const version = `${after} ${dead} ${useContext(ActionCountContext)}`;
  const { value: page, problem } = useResource(() => readDeadLetters(queue, after), version);
  const next = page?.next;
  return (
    <div class="inside">
      {problem !== undefined && <p role="alert">{problem}</p>}
      {!page && problem === undefined && <p class="quiet">Loading…</p>}
      {page?.rows.length === 0 && <p class="quiet">No dead letters on this page.</p>}
      <ul class="rows dead-letters">
        {page?.rows.map((row) => (
          <DeadLetter key={row.id} queue={queue} row={row} />
        ))}
      </ul>
      {(after ?? next) !== undefined && (
        <nav aria-label={`Pages of dead letters of ${queue}`}>
          <button
            type="button"
            disabled={after === undefined}
            onClick={() => setCursors(cursors.slice(0, -1))}
          >
            Older
          </button>
          <button
            type="button"
            disabled={next === undefined || next === after}
            onClick={() => setCursors(cursors.concat(next ?? []))}
          >
            Newer
          </button>
        </nav>
      )}
    </div>
  );
}
