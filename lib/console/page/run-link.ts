/** Links to the details page of a run. */
import { useEffect, useState } from 'preact/hooks';

/** The id is in the fragment, so that the page's relative URLs keep working. */
export function runLink(id: string): string {
  return `#run=${encodeURIComponent(id)}`;
}

/** The id of the run that the address links to, if any. */
export function useLinkedRun(): string | undefined {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = (): void => setHash(location.hash);
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  return new URLSearchParams(hash.slice(1)).get('run') ?? undefined;
}
