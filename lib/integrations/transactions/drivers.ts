/** Observes the statements that begin a transaction on pg and mysql2, which are CommonJS modules in every application. */
import { PATCHES } from '../../nest/patching/patches.js';
import { exportedClass, watchLoadedModules } from './loaded-modules.js';
import type { Method } from './transaction-library.js';

const CONNECTION_FILES = /\/(?:pg\/lib\/(?:native\/)?client|mysql2\/lib\/connection)\.js$/;
const BEGIN = /^(?:begin|start transaction|set transaction)\b/i;

type BeginListener = (connection: object) => void;

const newModules = watchLoadedModules();
const connectionClasses: (object | undefined)[] = [];
const listeners = new Set<BeginListener>();

/** Calls the listener at least once, on the sender's stack, when a driver that is loaded by now begins a transaction. */
export function onDriverBegin(listener: BeginListener): void {
  for (const { path, module } of newModules())
    if (CONNECTION_FILES.test(path)) connectionClasses.push(exportedClass(module.exports));
  // Every time, because instrumentation such as @nestjs/observe restores the original method when it starts again.
  for (const prototype of connectionClasses) PATCHES.sqlDrivers.wrap(prototype, 'query', observeQuery);
  listeners.add(listener);
}

/** Finds the driver's connection of a library that hides it: the one on which `begin` sends before it returns. */
export function findConnection<R>(begin: () => R): {
  readonly result: R;
  readonly connection: object | undefined;
} {
  let connection: object | undefined;
  const record: BeginListener = (found) => void (connection = found);
  onDriverBegin(record);
  try {
    const result = begin();
    return { result, connection };
  } finally {
    listeners.delete(record);
  }
}

export function isBegin(sql: unknown): boolean {
  return typeof sql === 'string' && BEGIN.test(sql);
}

function observeQuery(original: Method): Method {
  return function (...args) {
    const query = args[0] as string | { readonly text?: unknown; readonly sql?: unknown } | undefined;
    const sql = typeof query === 'string' ? query : (query?.text ?? query?.sql);
    if (isBegin(sql)) for (const listener of listeners) listener(this);
    return original.apply(this, args);
  };
}
