import { join } from 'node:path';
import { root } from '../../scripts/run.mjs';
import type { Release } from './releases/index.mjs';

/** The entry points of one loaded copy of the package, typed as the current ones. */
export type LoadedCopy = typeof import('nestjs-interlock') & {
  readonly console: typeof import('nestjs-interlock/console');
  readonly latches: typeof import('nestjs-interlock/latches');
  readonly opentelemetry: typeof import('nestjs-interlock/opentelemetry');
  readonly queues: typeof import('nestjs-interlock/queues');
  readonly signals: typeof import('nestjs-interlock/signals');
  readonly terminus: typeof import('nestjs-interlock/terminus');
  readonly testing: typeof import('nestjs-interlock/testing');
};

const SUBPATHS = ['console', 'latches', 'opentelemetry', 'queues', 'signals', 'terminus', 'testing'];

/** Loads a release, or the working tree. Entry points that the release lacks are undefined. */
export async function loadCopy(release?: Release): Promise<LoadedCopy> {
  const load = async (entry: string): Promise<unknown> => {
    if (!release) return import(entry === 'index' ? 'nestjs-interlock' : `nestjs-interlock/${entry}`);
    const source = release.entries[entry];
    return source && import(join(root, `.tmp/compat/${release.version}/package/dist/${source}.js`));
  };
  const copy = { ...((await load('index')) as object) };
  for (const entry of SUBPATHS) Object.assign(copy, { [entry]: await load(entry) });
  return copy as LoadedCopy;
}
