import { useEffect, useRef, useState } from 'preact/hooks';
import { CallError } from './call.js';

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
    let isWanted = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const refreshLater = (): void => {
      timer = setTimeout(() => (document.hidden ? refreshLater() : void refresh()), REFRESH_MS);
    };
    const refresh = async (): Promise<void> => {
      try {
        const value = await latest.current.load();
        if (!isWanted) return;
        setResource({ value });
        if (latest.current.isChanging(value)) refreshLater();
      } catch (error) {
        if (!isWanted) return;
        const problem = error instanceof CallError ? error.message : 'Could not load the data.';
        setResource((before) => ({ ...before, problem }));
        refreshLater();
      }
    };
    void refresh();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [version]);
  return resource;
}
