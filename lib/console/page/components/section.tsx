/** Layout components: a titled section and an expandable list. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { SectionId } from '../warnings.js';

interface SectionProps {
  readonly id: SectionId;
  readonly title: string;
  /** Shown next to the title. */
  readonly summary?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Section({ id, title, summary, children }: SectionProps): JSX.Element {
  return (
    <section id={id} aria-labelledby={`${id}-title`} tabIndex={-1}>
      <header>
        <h2 id={`${id}-title`}>{title}</h2>
        {summary !== undefined && <p>{summary}</p>}
      </header>
      <div class="content">{children}</div>
    </section>
  );
}

interface RowsProps<T> {
  readonly of: readonly T[];
  readonly name: string;
  /** The CSS classes of the list. Default 'rows'. */
  readonly variant?: string;
  readonly limit?: number;
  readonly empty?: string;
  readonly row: (one: T) => JSX.Element;
}

/** Shows the first `limit` items, and all of them on demand. */
export function Rows<T>({ of, name, row, limit = 12, variant = 'rows', empty }: RowsProps<T>): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  if (of.length === 0) return <p class="quiet">{empty ?? 'None yet.'}</p>;
  return (
    <>
      <ul class={variant}>{(isExpanded ? of : of.slice(0, limit)).map(row)}</ul>
      {of.length > limit && (
        <button
          type="button"
          class="more"
          aria-expanded={isExpanded}
          onClick={() => setExpanded(!isExpanded)}
        >
          {isExpanded ? 'Show fewer' : `Show all ${of.length} ${name}`}
        </button>
      )}
    </>
  );
}
