/**
 * The addresses of the views, such as `#jobs?search=report` and `#job=<name>`. They are in the fragment, so that the
 * page's relative URLs keep working.
 */
import { useEffect, useState } from 'preact/hooks';

/** `leaders`, `shards` and `servers` are sections of the instances view. */
const LISTS = ['jobs', 'queues', 'locks', 'instances', 'leaders', 'shards', 'servers'] as const;
const ITEMS = ['job', 'run', 'queue'] as const;

export type ListView = 'overview' | (typeof LISTS)[number];
export type ItemView = (typeof ITEMS)[number];

/** Empty values, and offsets of 0, are left out of an address. */
export type QueryValues = Readonly<Record<string, string | number | undefined>>;

export interface Route {
  readonly view: ListView | ItemView;
  /** The job, run or queue of an item view. */
  readonly name: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/** As in `?search=report`; empty without parameters. */
export function queryOf(parameters: QueryValues): string {
  const given = Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, String(value)]] : []));
  return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
}

export function listLink(view: ListView, parameters: QueryValues = {}): string {
  return `#${view}${queryOf(parameters)}`;
}

export function itemLink(view: ItemView, name: string, parameters: QueryValues = {}): string {
  return `#${new URLSearchParams({ [view]: name }).toString()}${queryOf(parameters)}`;
}

/** The same view with some parameters changed. */
export function changedLink({ view, name, parameters }: Route, changes: QueryValues): string {
  const changed = { ...parameters, ...changes };
  const item = ITEMS.find((known) => known === view);
  return item ? itemLink(item, name, changed) : `#${view}${queryOf(changed)}`;
}

/** An unknown address leads to the overview. */
function routeOf(hash: string): Route {
  const [[wanted, name] = ['', ''], ...rest] = new URLSearchParams(hash.slice(1).replace('?', '&'));
  const view = [...LISTS, ...ITEMS].find((known) => known === wanted) ?? 'overview';
  return { view, name, parameters: Object.fromEntries(rest) };
}

export function useRoute(): Route {
  const [route, setRoute] = useState(() => routeOf(location.hash));
  useEffect(() => {
    const update = (): void => setRoute(routeOf(location.hash));
    update();
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  return route;
}
