import { randomBytes } from 'node:crypto';
import type { LockBackend } from 'nestjs-interlock';
import { systemClock } from '../../../lib/common/time/clock.js';
import type {
  ScheduleChange,
  ScheduleFilter,
  ScheduleRow,
  ScheduleStore,
} from '../../../lib/jobs/stored/schedule-store.js';
import { createScheduleStore } from '../../../lib/jobs/stored/stores/create-store.js';

/** In the year 2286. */
export const FAR_MS = 10_000_000_000_000;

export const EVERYTHING: ScheduleFilter = {
  prefix: '',
  handler: undefined,
  states: ['active', 'paused'],
  after: undefined,
  limit: 100,
};

/** Returns a row with a new version. */
export function rowOf(name: string, fields: Partial<ScheduleRow> = {}): ScheduleRow {
  const version = randomBytes(16).toString('hex');
  return { name, version, handler: 'report', state: 'active', dueMs: FAR_MS, text: '{}', ...fields };
}

export const creation = (row: ScheduleRow): ScheduleChange => ({ name: row.name, expected: undefined, row });

export const deletion = ({ name, version }: ScheduleRow): ScheduleChange => ({
  name,
  expected: version,
  row: undefined,
});

export function replacement(
  { name, version }: ScheduleRow,
  fields: Partial<ScheduleRow> = {},
): ScheduleChange {
  return { name, expected: version, row: rowOf(name, fields) };
}

export function namesOf({ rows }: { readonly rows: readonly ScheduleRow[] }): string[] {
  return rows.map(({ name }) => name);
}

/** @param backend must be started */
export function storeOf(backend: LockBackend, prefix: string): Promise<ScheduleStore> {
  const link = backend.link?.();
  if (!link) throw new Error('the backend has no link');
  return createScheduleStore(link, prefix, {
    clock: systemClock,
    callTimeoutMs: 30_000,
    warn: () => undefined,
  });
}
