import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import {
  MAX_SCAN_AGE_MS,
  MAX_SCANNED_ROWS,
  ScanningScheduleStore,
} from '../../../lib/jobs/stored/stores/documents/scanning-schedule-store.js';
import type { DocumentCollection } from '../../../lib/spi/document-link.js';
import { creation, deletion, namesOf, replacement, rowOf } from '../support/schedule-rows.js';
import { SimulatedDocuments } from '../support/simulated-documents.js';

describe('the schedule store on a server without indexes', () => {
  let clock: ManualClock;
  let server: SimulatedDocuments;
  let collection: DocumentCollection;
  let store: ScanningScheduleStore;
  let other: ScanningScheduleStore;

  beforeEach(() => {
    clock = new ManualClock();
    server = new SimulatedDocuments(() => 1_000 + clock.now());
    collection = server.link({ isCut: false }).collection('schedules-1');
    store = new ScanningScheduleStore(collection, 'app', clock);
    other = new ScanningScheduleStore(collection, 'app', clock);
  });

  const fill = (count: number): Promise<unknown> =>
    store.write(Array.from({ length: count }, (_, index) => creation(rowOf(`idle:${index}`))));

  it('refuses rows beyond its limit, without failing the other changes of their batch', async () => {
    await fill(MAX_SCANNED_ROWS - 2);
    const [a, b, c] = [rowOf('a'), rowOf('b'), rowOf('c')];
    expect(await store.write([a, b, c].map(creation))).toEqual([true, true, false]);
    await expect(store.write([creation(c)])).rejects.toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('at most 1000 stored jobs'),
    });
    expect(await store.write([creation(b)])).toEqual([true]);
    expect(await store.write([creation(c), replacement(a), deletion(b)])).toEqual([false, true, true]);
    expect(await store.write([creation(c)])).toEqual([true]);
  });

  it('reads one document per poll while nothing changes', async () => {
    await fill(100);
    await other.due('report', 1, 0);
    const [read, list] = [jest.spyOn(collection, 'read'), jest.spyOn(collection, 'list')];
    await other.due('report', 1, 0);
    await other.overdue([], 0, 1);
    expect(read.mock.calls.flat(2)).toEqual([{ name: 'app' }, { name: 'app' }]);
    expect(list).not.toHaveBeenCalled();
  });

  it('finds a row whose writer could not announce it, once the last scan has expired', async () => {
    await other.due('report', 1, 0);
    server.fault = (name) => (name === 'schedules-1/app' ? 'refuse' : undefined);
    expect(await store.write([creation(rowOf('a', { dueMs: 1 }))])).toEqual([true]);
    await clock.advance(MAX_SCAN_AGE_MS);
    expect(namesOf(await other.due('report', 1, 0))).toEqual(['a']);
  });

  it('reports a refusal as an unknown outcome only if part of the batch was applied', async () => {
    await other.due('report', 1, 0);
    server.fault = (name) => (name.endsWith(':b') ? 'refuse' : undefined);
    const [a, b] = [creation(rowOf('a', { dueMs: 1 })), creation(rowOf('b'))];
    await expect(store.write([b])).rejects.toMatchObject({ certainty: 'denied' });
    await expect(store.write([a, b])).rejects.toMatchObject({ certainty: 'unknown' });
    expect(namesOf(await other.due('report', 1, 0))).toEqual(['a']);
  });
});
