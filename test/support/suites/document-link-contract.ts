/** The contract of `DocumentCollection`, for every backend that stores versioned documents. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { DocumentCollection, VersionedDocument } from '../../../lib/spi/document-link.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../backends/backend-fixture.js';
import { until } from '../until.js';

const UNUSUAL_NAMES = [
  ['', '.', '..', '/', 'a', 'A', 'a ', 'a/', 'a/b', 'a%2Fb', 'a:b', 'a.b', 'a.*', '$a', '#a', '"\\'],
  ['a\0', 'a\0b', 'a\nb', '\u00e9', 'e\u0301', '\ufeff', 'a\uffff', 'a\u{10ffff}', 'a\u{10ffff}b'],
  ['/'.repeat(1_000), '😀'.repeat(250)],
].flat();

export function collectionOf(backend: LockBackend, name: string): DocumentCollection {
  const link = backend.link?.();
  assert(link?.kind === 'documents', 'the backend stores documents');
  return link.collection(name);
}

export async function readOne(
  from: DocumentCollection,
  name: string,
): Promise<VersionedDocument | undefined> {
  return (await from.read([{ name }])).documents[0];
}

/** Returns the sorted names. */
export async function listAll(from: DocumentCollection, prefix = ''): Promise<string[]> {
  const names: string[] = [];
  for await (const page of from.list(prefix)) names.push(...page);
  return names.sort();
}

/**
 * @param createBackend returns a new, unstarted backend on the same server each time
 * @param options `canWatch` is false for a server that sends no notifications
 */
export function describeDocumentLink(createBackend: () => LockBackend, { canWatch = true } = {}): void {
  describe('DocumentCollection contract', () => {
    const fixture = new BackendFixture();
    let backend: LockBackend;
    let wrapped: LockBackend;
    let collection: string;
    let one: DocumentCollection;
    let other: DocumentCollection;

    beforeAll(async () => {
      ({ backend } = await fixture.start(createBackend()));
      ({ backend: wrapped } = await fixture.start(Object.create(createBackend()) as LockBackend));
    });
    afterAll(() => fixture.stopAll());
    beforeEach(() => {
      collection = `test-${randomUUID()}`;
      one = collectionOf(backend, collection);
      other = collectionOf(wrapped, collection);
    });

    async function write(name: string, expected: string | undefined, text: string | null): Promise<string> {
      const version = await one.compareAndSet(name, expected, text);
      assert(version !== undefined, `the write of ${JSON.stringify(name)} has no conflict`);
      return version;
    }

    it('starts empty', async () => {
      expect((await one.read([{ name: 'a' }])).documents).toEqual([undefined]);
      expect((await one.read([])).documents).toEqual([]);
      expect(await listAll(one)).toEqual([]);
    });

    it('shows each creation, update and deletion to another client', async () => {
      let version: string | undefined;
      for (const text of ['first', '', '$text', '\ufeff\0\n"😀']) {
        version = await write('a', version, text);
        expect(await readOne(other, 'a')).toEqual({ name: 'a', version, text });
      }
      expect(await other.compareAndSet('a', version, null)).toBe('');
      expect(await readOne(one, 'a')).toBeUndefined();
      expect(await listAll(one)).toEqual([]);
    });

    it('writes nothing after a conflict, even if the text was the same', async () => {
      const stale = await write('a', undefined, 'same');
      const version = await write('a', stale, 'same');
      for (const expected of [undefined, stale])
        for (const text of ['late', null])
          expect(await other.compareAndSet('a', expected, text)).toBeUndefined();
      expect(await readOne(other, 'a')).toEqual({ name: 'a', version, text: 'same' });
    });

    it('deletes a missing document only if none was expected', async () => {
      expect(await one.compareAndSet('a', undefined, null)).toBe('');
      const stale = await write('a', undefined, 'text');
      await write('a', stale, null);
      for (const text of ['late', null]) expect(await other.compareAndSet('a', stale, text)).toBeUndefined();
      expect(await readOne(one, 'a')).toBeUndefined();
    });

    it('rejects the versions from before a document was deleted and created again', async () => {
      const stale: string[] = [];
      for (let round = 0; round < 2; round++) {
        let version: string | undefined;
        for (let writes = 0; writes < 2; writes++) {
          version = await write('a', version, 'same');
          for (const knownVersion of stale) {
            expect(await other.compareAndSet('a', knownVersion, 'late')).toBeUndefined();
            expect(await other.compareAndSet('a', knownVersion, null)).toBeUndefined();
            const { documents } = await other.read([{ name: 'a', knownVersion }]);
            expect(documents).toEqual([{ name: 'a', version, text: 'same' }]);
          }
          stale.push(version);
        }
        await write('a', version, null);
      }
    });

    it('accepts exactly one of several concurrent creations or updates', async () => {
      let expected: string | undefined;
      for (let round = 0; round < 3; round++) {
        const versions = await Promise.all(
          [one, other, one, other, one, other].map((client, at) =>
            client.compareAndSet('a', expected, `${at}`),
          ),
        );
        const winners = versions.flatMap((version, at) =>
          version ? { name: 'a', version, text: `${at}` } : [],
        );
        expect(winners).toEqual([await readOne(one, 'a')]);
        expected = winners[0]?.version;
      }
    });

    it('reads 1,000 documents in request order and omits the text of known versions', async () => {
      const names = Array.from({ length: 1_000 }, (_, at) => `n${at}`);
      const versions = await Promise.all(
        names.map(async (name, at) => (at % 27 === 0 ? write(name, undefined, name) : undefined)),
      );
      const { documents } = await other.read(
        names.map((name, at) => ({ name, knownVersion: at % 2 ? versions[at] : undefined })),
      );
      expect(documents).toEqual(
        names.map(
          (name, at) => versions[at] && { name, version: versions[at], text: at % 2 ? undefined : name },
        ),
      );
    });

    it('answers each request for the same name by its own known version', async () => {
      const knownVersion = await write('a', undefined, 'text');
      const { documents } = await one.read([
        { name: 'a', knownVersion },
        { name: 'a' },
        { name: 'a', knownVersion },
      ]);
      expect(documents.map((found) => found?.text)).toEqual([undefined, 'text', undefined]);
    });

    it('stores any name, and lists by literal prefix', async () => {
      await Promise.all(UNUSUAL_NAMES.map((name) => write(name, undefined, name)));
      const { documents } = await other.read(UNUSUAL_NAMES.map((name) => ({ name })));
      expect(documents.map((found) => found?.text)).toEqual(UNUSUAL_NAMES);
      for (const prefix of ['', 'a', 'a.', 'a/', 'a\0', 'a\u{10ffff}', '😀', 'none'])
        expect(await listAll(other, prefix)).toEqual(
          UNUSUAL_NAMES.filter((name) => name.startsWith(prefix)).sort(),
        );
    });

    it('stores maxBytes under the longest name, and denies one byte more', async () => {
      const name = '/'.repeat(1_000);
      const text = 'é'.padEnd(one.maxBytes - 1, 'x');
      const version = await write(name, await write(name, undefined, text), text);
      await expect(one.compareAndSet(name, version, `${text}x`)).rejects.toMatchObject({
        certainty: 'denied',
      });
      expect((await readOne(other, name))?.text === text).toBe(true);
      await write(name, version, null);
    });

    it('keeps a collection apart from other collections and from locks', async () => {
      const claim = fixture.claim({ key: `app:${collection}` });
      await write(claim.key, undefined, 'text');
      const sibling = collectionOf(backend, collection.slice(0, -1));
      expect(await readOne(sibling, claim.key)).toBeUndefined();
      expect(await listAll(sibling)).toEqual([]);
      for await (const lock of backend.list('')) expect(lock?.key ?? '').not.toContain(collection);
      expect(await backend.claim(claim)).toHaveProperty('fence');
      await backend.abandon(claim);
      expect(await listAll(one)).toEqual([claim.key]);
    });

    it('reports an advancing server time without any document', async () => {
      const beforeMs = Date.now();
      const { nowMs } = await one.read([]);
      expect(nowMs).toBeGreaterThan(beforeMs - 5_000);
      expect(nowMs).toBeLessThan(Date.now() + 5_000);
      await until(async () => (await one.read([{ name: 'a' }])).nowMs > nowMs, 'a later time');
    });

    it('rejects with a BackendError after the backend has stopped', async () => {
      const own = new BackendFixture();
      const stopped = collectionOf((await own.start(createBackend())).backend, collection);
      await own.stopAll();
      const error = { name: 'BackendError' };
      await expect(readOne(stopped, 'a')).rejects.toMatchObject(error);
      await expect(stopped.compareAndSet('a', undefined, 'text')).rejects.toMatchObject(error);
      await expect(listAll(stopped)).rejects.toMatchObject(error);
      stopped.watch?.('a', () => undefined)();
    });

    if (!canWatch) {
      it('offers no watch', () => expect(typeof one.watch).toBe('undefined'));
      return;
    }

    it('notifies of every kind of change, until the watch ends', async () => {
      const ended = { calls: 0 };
      let isNotified = false;
      const endFirst = other.watch!('a', () => void ended.calls++);
      const end = other.watch!('a', () => void (isNotified = true));
      endFirst();
      endFirst();
      ended.calls = 0;
      let version: string | undefined;
      for (const text of ['created', 'changed', 'changed again', null, 'created again']) {
        isNotified = false;
        version = (await write('a', version, text)) || undefined;
        await until(() => isNotified, `a notification of ${text}`);
        await readOne(other, 'a');
      }
      end();
      expect(ended.calls).toBe(0);
    });
  });
}
