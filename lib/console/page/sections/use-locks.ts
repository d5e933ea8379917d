/** Loads the lock list, with search and paging. */
import { useEffect, useState } from 'preact/hooks';
import type { LockPage } from '../../state.js';
import { ApiError, readLocks } from '../api.js';

const DEBOUNCE_MS = 250;

interface Query {
  readonly pattern: string;
  /** The cursors of all pages up to the current one; the first is undefined. */
  readonly cursors: readonly (string | undefined)[];
}

export interface FoundLocks {
  readonly page: LockPage | undefined;
  readonly problem: string | undefined;
  readonly isLoading: boolean;
  /** Undefined if there is no such page. */
  readonly previousPage: (() => void) | undefined;
  readonly nextPage: (() => void) | undefined;
}

/** @param version changes when the server has rescanned the keys */
export function useLocks(wanted: string, showsTicks: boolean, version: number): FoundLocks {
  const [{ pattern, cursors }, setQuery] = useState<Query>({ pattern: '', cursors: [undefined] });
  const [page, setPage] = useState<LockPage>();
  const [problem, setProblem] = useState<string>();
  const [isLoading, setLoading] = useState(true);
  const after = cursors.at(-1);

  useEffect(() => {
    if (wanted === pattern) return undefined;
    const timer = setTimeout(() => setQuery({ pattern: wanted, cursors: [undefined] }), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [wanted, pattern]);

  useEffect(() => setQuery((query) => ({ ...query, cursors: [undefined] })), [showsTicks]);

  useEffect(() => {
    let isCurrent = true;
    setLoading(true);
    readLocks(pattern, after, showsTicks)
      .then(
        (found) => {
          if (!isCurrent) return;
          setPage(found);
          setProblem(undefined);
        },
        (error: unknown) => {
          if (isCurrent) setProblem(error instanceof ApiError ? error.message : 'Could not load the locks.');
        },
      )
      .finally(() => {
        if (isCurrent) setLoading(false);
      });
    return () => {
      isCurrent = false;
    };
  }, [pattern, after, showsTicks, version]);

  const next = page?.next;
  return {
    page,
    problem,
    isLoading,
    previousPage: cursors.length > 1 ? () => setQuery({ pattern, cursors: cursors.slice(0, -1) }) : undefined,
    nextPage: next === undefined ? undefined : () => setQuery({ pattern, cursors: [...cursors, next] }),
  };
}
