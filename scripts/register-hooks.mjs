/** Registers module hooks with the API that this version of Node.js prefers. */
import nodeModule from 'node:module';
import { fileURLToPath } from 'node:url';

/** Node 26 deprecates `register`. Before it, `registerHooks` is missing or still experimental. */
const RUNS_IN_THREAD = Number.parseInt(process.versions.node) >= 26;

/**
 * @param {URL} url a module with synchronous hooks, which work with both APIs
 * @param {unknown} [data] for its `initialize`
 */
export function registerHooks(url, data) {
  if (!RUNS_IN_THREAD) return nodeModule.register(url, { data });
  const { initialize, resolve, load } = nodeModule.createRequire(url)(fileURLToPath(url));
  initialize?.(data);
  Reflect.get(nodeModule, 'registerHooks')({ resolve, load });
}
