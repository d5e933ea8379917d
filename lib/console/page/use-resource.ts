/** A hook that loads and refreshes the data of a view. */
import { createContext } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import { ApiError, read, type Reads } from './api.js';
import { queryOf, type QueryValues } from './route.js';

const REFRESH_MS = 3_000;

/** Increases after each action, so that the views reload at once. */
export const ActionCountContext = createContext(0);

export interface Resource<T> {
  /** The latest value. It is kept while the next one loads, and when a refresh of the same query fails. */
  readonly value?: T;
  readonly problem?: string;
}

interface ResourceOptions<T> {
  /** The value is read again when this changes. */
  readonly version?: string | number;
  /** Whether to read it again in a few seconds. Default: always. */
  readonly isChanging?: (value: T) => boolean;
}

/** Reads a route when its query changes, after each action, and every few seconds while the page is visible. */
export function useResource<Path extends keyof Reads>(
  path: Path,
  query: QueryValues,
  { version, isChanging = () => true }: ResourceOptions<Reads[Path]> = {},
): Resource<Reads[Path]> {
  const [resource, setResource] = useState<Resource<Reads[Path]> & { readonly address?: string }>({});
  const actionCount = useContext(ActionCountContext);
  const latest = useRef({ query, isChanging });
  latest.current = { query, isChanging };
  const address = queryOf(query);
  useEffect(() => {
    let isCurrent = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const refreshLater = (): void => {
      timer = setTimeout(() => (document.hidden ? refreshLater() : void refresh()), REFRESH_MS);
    };
    const refresh = async (): Promise<void> => {
      try {
        const value = await read(path, latest.current.query);
        if (!isCurrent) return;
        setResource({ value, address });
        if (latest.current.isChanging(value)) refreshLater();
      } catch (error) {
        if (!isCurrent) return;
        const problem = error instanceof ApiError ? error.message : 'Could not load the data.';
        const isGone = error instanceof ApiError && error.status === 404;
        setResource((before) => ({ ...(!isGone && before.address === address && before), problem }));
        refreshLater();
      }
    };
    void refresh();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [path, address, version, actionCount]);
  return resource;
}

/** For data that is read only on demand. */
export const ONCE = { isChanging: (): boolean => false };
