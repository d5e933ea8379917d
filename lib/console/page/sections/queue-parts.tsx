/** The parts that the queue list and the queue page share. */
import type { JSX } from 'preact';
import type { QueueListRow } from '../../state.js';
import { ActionButton } from '../components/action-dialog.js';
import { Since } from '../components/clock.js';
import { Label } from '../components/figures.js';
import { Sparkline } from '../components/sparkline.js';
import { IN_FLIGHT_WARNING } from '../confirmations.js';
import { count } from '../format.js';
import { QUEUE_LABELS } from '../labels.js';

/** The minimum scale of the sparkline. */
const NOTABLE_LENGTH = 10;

export function QueueConditions({ conditions }: QueueListRow): JSX.Element {
  // the count of dead letters already stands out
  const shown = conditions.filter((condition) => condition !== 'dead');
  return (
    <>
      {shown.map((condition) => (
        <Label key={condition} {...QUEUE_LABELS[condition]} />
      ))}
    </>
  );
}

export function Oldest({ oldestMs }: QueueListRow): JSX.Element {
  return oldestMs === undefined ? (
    <>no messages ready</>
  ) : (
    <>
      oldest waiting for <Since atMs={oldestMs} />
    </>
  );
}

export function Trend({ trend }: QueueListRow): JSX.Element {
  return <Sparkline values={trend} minScale={NOTABLE_LENGTH} />;
}

export function QueueActions({ queue, dead, paused, countedMs }: QueueListRow): JSX.Element {
  return (
    <>
      {dead > 0 && (
        <ActionButton
          action={{ type: 'redrive-queue', queue, max: dead, untilMs: countedMs }}
          label="Redrive…"
          target={queue}
        />
      )}
      {paused ? (
        <ActionButton action={{ type: 'resume-queue', queue }} label="Resume…" target={queue} />
      ) : (
        <ActionButton action={{ type: 'pause-queue', queue }} label="Pause…" target={queue} />
      )}
    </>
  );
}

export function PurgeActions({ queue, waiting, delayed, dead, countedMs }: QueueListRow): JSX.Element {
  const total = waiting + delayed;
  const warning = `That is ${count(total, 'message')} now, and any that arrive before the purge ends.`;
  return (
    <>
      {total > 0 && (
        <ActionButton
          action={{ type: 'purge-queue', queue }}
          warning={warning}
          label="Purge…"
          target={queue}
        />
      )}
      {dead > 0 && (
        <ActionButton
          action={{ type: 'purge-dead-letters', queue, max: dead, untilMs: countedMs }}
          label="Purge dead letters…"
          target={queue}
        />
      )}
    </>
  );
}

interface RejectProps {
  readonly queue: string;
  readonly id: string;
  readonly isInFlight: boolean;
}

export function RejectButton({ queue, id, isInFlight }: RejectProps): JSX.Element {
  return (
    <ActionButton
      action={{ type: 'reject-message', queue, id }}
      warning={isInFlight ? IN_FLIGHT_WARNING : undefined}
      label="Move to dead letters…"
      target={id}
    />
  );
}
