import type { Cluster } from 'node:cluster';

/** Describes evidence that other processes use the same locks, if there is any. */
export function multiProcessEvidence(): string | undefined {
  if (process.env['NODE_ENV'] === 'production') return 'NODE_ENV is production';
  // Only a child process has an IPC channel, so the others need not load the module.
  const cluster = process.connected
    ? (process.getBuiltinModule('node:cluster') as object as Cluster)
    : undefined;
  if (cluster?.isWorker) return 'this is one of several workers of node:cluster';
  return process.env['pm_id'] === undefined ? undefined : 'this is a process of PM2';
}
