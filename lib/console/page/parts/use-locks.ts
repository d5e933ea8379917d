import { useEffect, useState } from 'preact/hooks';
import type { LockPage } from '../../state.js';
import { CallError, readLocks } from '../call.js';

/** Somebody may be writing. */
const PAUSE_MS = 250;

interface Place {
  readonly pattern: string;
  /** Where the pages before this one and this one begin; the first is undefined. */
  readonly starts: readonly (string | undefined)[];
}

export interface FoundLocks {
  readonly page: LockPage | undefined;
  readonly problem: string | undefined;
  readonly isLoading: boolean;
  /** Undefined where there is nothing. */
  readonly back: (() => void) | undefined;
  readonly on: (() => void) | undefined;
}

/** @param version another one means that the server has looked again */
export function useLocks(wanted: string, showsTicks: boolean, version: number): FoundLocks {
  const [{ pattern, starts }, setPlace] = useState<Place>({ pattern: '', starts: [undefined] });
  const [page, setPage] = useState<LockPage>();
  const [problem, setProblem] = useState<string>();
  const [isLoading, setLoading] = useState(true);
  const after = starts.at(-1);

  useEffect(() => {
    if (wanted === pattern) return undefined;
    const timer = setTimeout(() => setPlace({ pattern: wanted, starts: [undefined] }), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [wanted, pattern]);

  useEffect(() => setPlace((place) => ({ ...place, starts: [undefined] })), [showsTicks]);

  useEffect(() => {
    let isWanted = true;
    setLoading(true);
    readLocks(pattern, after, showsTicks)
      .then(
        (found) => {
          if (!isWanted) return;
          setPage(found);
          setProblem(undefined);
        },
        (error: unknown) => {
          if (isWanted) setProblem(error instanceof CallError ? error.message : 'Could not load the locks.');
        },
      )
      .finally(() => {
        if (isWanted) setLoading(false);
      });
    return () => {
      isWanted = false;
    };
  }, [pattern, after, showsTicks, version]);

  const next = page?.next;
  return {
    page,
    problem,
    isLoading,
    back: starts.length > 1 ? () => setPlace({ pattern, starts: starts.slice(0, -1) }) : undefined,
    on: next === undefined ? undefined : () => setPlace({ pattern, starts: [...starts, next] }),
  };
}
