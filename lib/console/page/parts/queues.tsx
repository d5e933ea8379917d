import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { QueueRow } from '../../state.js';
import { Since } from '../clock.js';
import { Rows, Section } from '../section.js';
import { Step } from '../step-dialog.js';
import { Text } from '../text.js';
import { Trail } from '../trails.js';
import { number } from '../words.js';
import { DeadLetters } from './dead-letters.js';

/** What fills the picture of a length. */
const NOTABLE_LENGTH = 10;

function Figure({ value, of, look = '' }: { value: number; of: string; look?: string }): JSX.Element {
  return (
    <span class={`measure ${value === 0 ? 'zero' : look}`}>
      <b>{number(value)}</b> {of}
    </span>
  );
}

function Queue({ row }: { readonly row: QueueRow }): JSX.Element {
  const { queue, waiting, delayed, taken, dead, oldestMs, paused } = row;
  const [isOpen, setOpen] = useState(false);
  return (
    <li>
      <span class="name">
        <Text text={queue} />
        <small>
          {paused && <span class="label">paused</span>}{' '}
          {oldestMs !== undefined && (
            <>
              oldest waiting for <Since atMs={oldestMs} />
            </>
          )}
          {!paused && oldestMs === undefined && 'no messages ready'}
        </small>
      </span>
      <Trail of={`queue ${queue}`} atLeast={NOTABLE_LENGTH} />
      <span class="measures">
        <Figure value={waiting} of="waiting" />
        <Figure value={taken} of="in flight" />
        <Figure value={delayed} of="delayed" />
        <Figure value={dead} of="dead" look="bad" />
      </span>
      <span class="steps">
        {dead > 0 && <Step action={{ type: 'redrive-queue', queue }} says="Redrive…" of={queue} />}
        {paused ? (
          <Step action={{ type: 'resume-queue', queue }} says="Resume…" of={queue} />
        ) : (
          <Step action={{ type: 'pause-queue', queue }} says="Pause…" of={queue} />
        )}
      </span>
      {(dead > 0 || isOpen) && (
        <button
          type="button"
          class="disclosure"
          aria-expanded={isOpen}
          aria-label={`Dead letters of ${queue}`}
          onClick={() => setOpen(!isOpen)}
        >
          Dead letters
        </button>
      )}
      {isOpen && <DeadLetters {...row} />}
    </li>
  );
}

export function Queues({ queues }: { readonly queues: readonly QueueRow[] }): JSX.Element {
  return (
    <Section part="queues" title="Queues">
      {queues.length === 0 ? (
        <p class="quiet">None yet.</p>
      ) : (
        <Rows
          of={queues}
          name="queues"
          look="rows queues"
          limit={20}
          row={(row) => <Queue key={row.queue} row={row} />}
        />
      )}
    </Section>
  );
}
