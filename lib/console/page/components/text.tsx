/** Renders untrusted text. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';

const LIMIT = 72;
/** Truncation keeps this many final characters, because names often differ only there. */
const TAIL = 20;
/** An error keeps this share of its limit at the end, where an ORM puts the reason. */
const ERROR_TAIL_SHARE = 0.6;

interface TextProps {
  readonly text: string;
  readonly limit?: number;
  readonly tail?: number;
}

function shortened(text: string, limit: number, tail = TAIL): string {
  const letters = Array.from(text);
  if (letters.length <= limit) return text;
  return `${letters.slice(0, limit - tail).join('')}…${letters.slice(-tail).join('')}`;
}

/** A link whose label is untrusted. A long one is truncated, and shown in full on the linked page. */
export function TextLink({ text, href }: { readonly text: string; readonly href: string }): JSX.Element {
  return (
    <a class="text" href={href}>
      <bdi>{shortened(text, LIMIT)}</bdi>
    </a>
  );
}

/** Never interprets markup, and isolates the writing direction. Long text is truncated and expands on click. */
export function Text({ text, limit = LIMIT, tail }: TextProps): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  if (text.length <= limit) return <bdi class="text">{text}</bdi>;
  // The server marks a text that it has shortened with an ellipsis.
  const offer = /…$| … /.test(text) ? 'Show more' : 'Show full text';
  return (
    <button
      type="button"
      class="text cut"
      aria-expanded={isExpanded}
      title={isExpanded ? 'Show less' : offer}
      onClick={() => setExpanded(!isExpanded)}
    >
      <bdi>{isExpanded ? text : shortened(text, limit, tail)}</bdi>
    </button>
  );
}

/** An untrusted error message. */
export function ErrorText({ text, limit }: Required<Omit<TextProps, 'tail'>>): JSX.Element {
  return <Text text={text.trim()} limit={limit} tail={Math.round(limit * ERROR_TAIL_SHARE)} />;
}
