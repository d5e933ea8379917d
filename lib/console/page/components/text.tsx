/** Renders untrusted text. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';

const LIMIT = 72;
/** Truncation keeps this many final characters, because names often differ only there. */
const TAIL = 20;

interface TextProps {
  readonly text: string;
  readonly limit?: number;
}

/** Never interprets markup, and isolates the writing direction. Long text is truncated and expands on click. */
export function Text({ text, limit = LIMIT }: TextProps): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  if (text.length <= limit) return <bdi class="text">{text}</bdi>;
  const letters = Array.from(text);
  const cut = `${letters.slice(0, limit - TAIL).join('')}…${letters.slice(-TAIL).join('')}`;
  return (
    <button
      type="button"
      class="text cut"
      aria-expanded={isExpanded}
      title={isExpanded ? 'Show less' : 'Show full text'}
      onClick={() => setExpanded(!isExpanded)}
    >
      <bdi>{isExpanded ? text : cut}</bdi>
    </button>
  );
}
