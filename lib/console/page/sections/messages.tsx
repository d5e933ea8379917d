/** The messages of a queue that are in one state. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DeadLetterRow, MessageRow } from '../../state.js';
import { ActionButton } from '../components/action-dialog.js';
import { Ago, Since, Until } from '../components/clock.js';
import { LoadStatus } from '../components/section.js';
import { ErrorText, Text } from '../components/text.js';
import { count } from '../format.js';
import { ONCE, useResource } from '../use-resource.js';
import { RejectButton } from './queue-parts.js';

const NAMES = {
  waiting: 'waiting messages',
  'in-flight': 'messages in flight',
  delayed: 'delayed messages',
  dead: 'dead letters',
} as const;

interface MessagesProps {
  readonly queue: string;
  readonly state: keyof typeof NAMES;
}

function Status({ row }: { readonly row: MessageRow | DeadLetterRow }): JSX.Element {
  if ('diedMs' in row)
    return (
      <>
        <Ago atMs={row.diedMs} /> · <Text text={row.reason} />
      </>
    );
  if (row.deliveredMs !== undefined)
    return (
      <>
        in flight for <Since atMs={row.deliveredMs} />
      </>
    );
  if (row.dueMs !== undefined) return <Until atMs={row.dueMs} />;
  return <>{row.blocked ? 'behind an earlier message of its key' : 'ready'}</>;
}

function Message({
  queue,
  state,
  row,
}: MessagesProps & {
  readonly row: MessageRow | DeadLetterRow;
}): JSX.Element {
  const { id, key, deliveries, data } = row;
  const dead = 'diedMs' in row ? row : undefined;
  return (
    <li>
      <span class="name">
        <span class="key">
          <Text text={id} />
        </span>
        <small>
          <Status row={row} />
          {deliveries > 0 && ` · ${count(deliveries, 'delivery', 'deliveries')}`}
          {key !== undefined && <Text text={` · key ${key}`} />}
        </small>
      </span>
      {dead ? (
        <span class="steps">
          <ActionButton action={{ type: 'retry-dead-letter', queue, id }} label="Retry…" target={id} />
          <ActionButton action={{ type: 'delete-dead-letter', queue, id }} label="Delete…" target={id} />
        </span>
      ) : (
        <span class="steps">
          <RejectButton queue={queue} id={id} isInFlight={state === 'in-flight'} />
        </span>
      )}
      {dead?.error !== undefined && (
        <span class="why bad">
          <ErrorText text={dead.error} limit={200} />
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

/** Reloads only on request or after an action, because the messages of a busy queue change too fast to read. */
export function Messages({ queue, state }: MessagesProps): JSX.Element {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [version, setVersion] = useState(0);
  const after = cursors.at(-1);
  const path = state === 'dead' ? 'dead-letters' : 'messages';
  const list = useResource(path, { queue, state, after }, { ...ONCE, version });
  const { rows, next } = list.value ?? {};
  return (
    <>
      <p class="lead">
        <small>This list does not update by itself.</small>
        <span class="steps prominent">
          <button type="button" class="step" onClick={() => setVersion(version + 1)}>
            Refresh
          </button>
        </span>
      </p>
      <LoadStatus of={list} />
      {rows?.length === 0 && (
        <p class="quiet">
          No {NAMES[state]}
          {after !== undefined && ' on this page'}.
        </p>
      )}
      <ul class="rows messages">
        {rows?.map((row) => (
          <Message key={row.id} queue={queue} state={state} row={row} />
        ))}
      </ul>
      {(after ?? next) !== undefined && (
        <nav class="pager" aria-label={`Pages of ${NAMES[state]}`}>
          <button
            type="button"
            disabled={after === undefined}
            onClick={() => setCursors(cursors.slice(0, -1))}
          >
            Previous
          </button>
          <button
            type="button"
            disabled={next === undefined || next === after}
            onClick={() => setCursors(cursors.concat(next ?? []))}
          >
            Next
          </button>
        </nav>
      )}
    </>
  );
}
