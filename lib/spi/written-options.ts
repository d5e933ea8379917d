/** Keeps some options of a backend as they were written, so that the module can warn of probable mistakes. */
import type { LockBackend } from './lock-backend.js';

export interface WrittenOptions {
  readonly lockDelay?: unknown;
  readonly replicaTimeout?: unknown;
  readonly maxTtl?: unknown;
}

const byBackend = new WeakMap<LockBackend, WrittenOptions>();

export function withWrittenOptions(backend: LockBackend, options: WrittenOptions): LockBackend {
  byBackend.set(backend, options);
  return backend;
}

/** Undefined for a custom or wrapped backend, and for one from another copy of this package. */
export function writtenOptionsOf(backend: LockBackend | undefined): WrittenOptions | undefined {
  return backend && byBackend.get(backend);
}
