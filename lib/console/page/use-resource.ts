/** A hook that loads and refreshes data outside the shared snapshot. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from './api.js';

const REFRESH_MS = 3_000;

interface Resource<T> {
  /** The latest value, which is kept when a refresh fails. */
  readonly value?: T;
  readonly problem?: string;
}

/** Loads a value whenever `version` changes, and again every few seconds after a failure or while `isChanging`. */
export function useResource<T>(
  load: () => Promise<T>,
  version: string,
  isChanging: (value: T) => boolean = () => false,
): Resource<T> {
  const [resource, setResource] = useState<Resource<T>>({});
  const latest = useRef({ load, isChanging });
  latest.current = { load, isChanging };
  useEffect(() => {
    let isCurrent = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const refreshLater = (): void => {
      timer = setTimeout(() => (document.hidden ? refreshLater() : void refresh()), REFRESH_MS);
    };
    const refresh = async (): Promise<void> => {
      try {
        const value = await latest.current.load();
        if (!isCurrent) return;
        setResource({ value });
        if (latest.current.isChanging(value)) refreshLater();
      } catch (error) {
        if (!isCurrent) return;
        const problem = error instanceof ApiError ? error.message : 'Could not load the data.';
        setResource((before) => ({ ...before, problem }));
        refreshLater();
      }
    };
    void refresh();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [version]);
  return resource;
}
