import type { JSX } from 'preact';
import { useState } from 'preact/hooks';

const LIMIT = 72;
/** Of what is shown, for the end: names that differ there are common. */
const TAIL = 20;

interface TextProps {
  readonly text: string;
  readonly limit?: number;
}

/**
 * A text that comes from others. It stays one, whatever is in it, and its direction changes nothing around it. A long one
 * is cut, and shows all of itself when it is asked.
 */
export function Text({ text, limit = LIMIT }: TextProps): JSX.Element {
  const [isWhole, setWhole] = useState(false);
  if (text.length <= limit) return <bdi class="text">{text}</bdi>;
  const letters = Array.from(text);
  const cut = `${letters.slice(0, limit - TAIL).join('')}…${letters.slice(-TAIL).join('')}`;
  return (
    <button
      type="button"
      class="text cut"
      aria-expanded={isWhole}
      title={isWhole ? 'Show less' : 'Show full text'}
      onClick={() => setWhole(!isWhole)}
    >
      <bdi>{isWhole ? text : cut}</bdi>
    </button>
  );
}
