/** Counts and condition labels. */
import type { ComponentChildren, JSX } from 'preact';
import type { QueueTotals } from '../../state.js';
import { number } from '../format.js';
import type { ConditionLabel, Tone } from '../labels.js';

interface FigureProps {
  readonly value: number;
  readonly of: string;
  readonly tone?: Tone;
  readonly href?: string;
}

export function Figure({ value, of, tone = 'neutral', href }: FigureProps): JSX.Element {
  const variant = `measure ${value === 0 ? 'zero' : tone}`;
  const content = (
    <>
      <b>{number(value)}</b> {of}
    </>
  );
  return href === undefined ? (
    <span class={variant}>{content}</span>
  ) : (
    <a class={variant} href={href}>
      {content}
    </a>
  );
}

interface MessageCountsProps extends Omit<QueueTotals, 'count'> {
  /** Further figures. */
  readonly children?: ComponentChildren;
}

export function MessageCounts({ waiting, taken, delayed, dead, children }: MessageCountsProps): JSX.Element {
  return (
    <span class="measures">
      <Figure value={waiting} of="waiting" />
      <Figure value={taken} of="in flight" />
      <Figure value={delayed} of="delayed" />
      <Figure value={dead} of="dead" tone="bad" />
      {children}
    </span>
  );
}

export function Label({ name, tone }: ConditionLabel): JSX.Element {
  return <span class={`label ${tone}`}>{name}</span>;
}
