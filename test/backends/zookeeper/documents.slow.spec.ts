import { afterAll, describe, expect, it } from '@jest/globals';
import { createPath } from '../../../lib/backends/zookeeper/client/create-path.js';
import {
  create,
  getData,
  multi,
  OPEN_ACL,
  setData,
} from '../../../lib/backends/zookeeper/client/requests.js';
import { bucketPath, documentPath } from '../../../lib/backends/zookeeper/documents/document-format.js';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';
import { LockAdmin } from '../../../lib/backends/zookeeper/lock-admin.js';
import { LockTree } from '../../../lib/backends/zookeeper/lock-tree.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { granted } from '../../support/backends/claim-results.js';
import { endSession, Permissions, setAcl, ZookeeperAdmin } from '../../support/backends/zookeeper-admin.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { ticketOn, ticketsOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperData } from '../../support/servers/zookeeper-data.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import {
  collectionOf,
  describeDocumentLink,
  listAll,
  readOne,
} from '../../support/suites/document-link-contract.js';
import { until } from '../../support/until.js';
import { IS_SAMPLED } from '../../support/variants.js';
import { WallClock } from '../../support/wall-clock.js';

const HOUR_MS = 3_600_000;
const LOGIN = { username: 'app', password: 'secret' };

const server = await ZookeeperServer.start();
afterAll(() => server.stop());

/** Starts a client behind a proxy. Each test has its own collection. */
async function connect(fixture: ZookeeperFixture) {
  const client = await fixture.client();
  const name = fixture.key.replace(':', '-');
  return {
    ...client,
    documents: collectionOf(client.backend, name),
    root: `/interlock/.documents-1/${name}`,
  };
}

function untilWatches(count: number): Promise<void> {
  return until(async () => (await server.figure('watch_count')) === count, `${count} watches`, undefined, 50);
}

describeDocumentLink(() => zookeeper(`${server.url}/contract`, LOGIN));

describe('document nodes', () => {
  it('have stored format 1, are private to the login, and need no access outside the folder', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using owner = await ZookeeperAdmin.connect(server.port, 'app:secret');
    await using anonymous = await ZookeeperAdmin.connect(server.port);
    await createPath(owner.session, '/private/interlock', OPEN_ACL);
    await owner.call(setAcl('/private', OPEN_ACL, Permissions.read));
    const { backend } = await fixture.start(zookeeper(`${server.url}/private`, { ...LOGIN, create: false }));
    const version = await collectionOf(backend, 'jobs-1').compareAndSet('a', undefined, 'text');
    const path = '/private/interlock/.documents-1/jobs-1/ca/_a';
    expect(String((await owner.call(getData(path))).data)).toBe(`${version} text`);
    const paths = await owner.paths('/private/interlock');
    expect(paths.slice(3)).toEqual([path, `${path}/${version}`]);
    for (const one of paths) await expect(anonymous.call(getData(one))).rejects.toThrow('permission denied');
  });

  it('stay readable without write permission', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using admin = await ZookeeperAdmin.connect(server.port);
    const start = async () =>
      collectionOf((await fixture.start(zookeeper(`${server.url}/frozen`))).backend, 'c');
    const [writer, reader] = [await start(), await start()];
    const version = await writer.compareAndSet('a', undefined, 'text');
    for (const path of await admin.paths('/frozen'))
      await admin.call(setAcl(path, OPEN_ACL, Permissions.read));
    expect(await readOne(reader, 'a')).toMatchObject({ text: 'text' });
    expect(await listAll(reader)).toEqual(['a']);
    await expect(reader.compareAndSet('a', version, '')).rejects.toThrow('permission denied');
  });

  it('are named in the error if another program overwrote them, and listed without foreign nodes', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using admin = await ZookeeperAdmin.connect(server.port);
    const { documents, root } = await connect(fixture);
    await documents.compareAndSet('a', undefined, 'text');
    await admin.call(setData(`${root}/ca/_a`, '{}'));
    for (const name of ['note', '_%']) await createPath(admin.session, `${root}/ca/${name}`, OPEN_ACL);
    await expect(readOne(documents, 'a')).rejects.toThrow(`${root}/ca/_a cannot be read`);
    expect(await listAll(documents)).toEqual(['a']);
  });

  it('survive the sweep of lock nodes', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using admin = await ZookeeperAdmin.connect(server.port);
    const { documents } = await connect(fixture);
    await documents.compareAndSet(fixture.key, undefined, '');
    const servers = { aheadMs: 0, hasContainers: true };
    await new LockAdmin(new LockTree(admin.session, systemClock, '/interlock', OPEN_ACL, servers)).sweep(
      1_000,
    );
    expect(await listAll(documents)).toEqual([fixture.key]);
  });
});

describe('the document session', () => {
  it('is opened on first use and closed with the backend', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, documents, proxy } = await connect(fixture);
    await backend.release(granted(await backend.claim(fixture.claim({ ttlMs: 30_000 }))));
    // One session measured the tick.
    expect(ticketsOn(proxy)).toHaveLength(2);
    await Promise.all([readOne(documents, 'a'), listAll(documents)]);
    expect(ticketsOn(proxy)).toHaveLength(3);
    documents.watch!('a', () => undefined);
    await fixture.stopAll();
    await until(() => proxy.connections === 0, 'no connection');
  });

  it('does not delay renewals behind a read', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, documents, proxy } = await connect(fixture);
    const grant = granted(await backend.claim(fixture.claim({ ttlMs: 30_000 })));
    const held = proxy.holdReply(([name]) => name === 'get');
    const reading = readOne(documents, 'a');
    await held.arrived;
    expect(await backend.renew([grant])).toEqual(['renewed']);
    held.release();
    await reading;
  });

  it('reports an unknown outcome when the response to a write is lost', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [{ documents, proxy }, other] = [await connect(fixture), await connect(fixture)];
    const version = await documents.compareAndSet('a', undefined, 'old');
    proxy.loseReply(([name]) => name === 'multi');
    await expect(documents.compareAndSet('a', version, 'new')).rejects.toMatchObject({
      certainty: 'unknown',
    });
    expect(await readOne(other.documents, 'a')).toMatchObject({ text: 'new' });
  });

  it.each(['reconnection', 'session expiry'])(
    'restores a watch after a %s, and removes it at its end',
    async (gap) => {
      await using fixture = new ZookeeperFixture(server);
      const [{ documents, proxy }, writer] = [await connect(fixture), await connect(fixture)];
      let calls = 0;
      const end = documents.watch!('a', () => void calls++);
      await until(() => calls === 1, 'the watch is set');
      await proxy.refuse();
      if (gap === 'session expiry') await endSession(server.port, ticketOn(proxy));
      const version = await writer.documents.compareAndSet('a', undefined, 'missed');
      await expect(readOne(documents, 'a')).rejects.toMatchObject({ name: 'BackendError' });
      await proxy.accept();
      await until(() => calls > 1, 'a notification of the gap');
      const endSecond = documents.watch!('a', () => undefined);
      expect(await readOne(documents, 'a')).toMatchObject({ text: 'missed' });
      endSecond();
      await readOne(documents, 'a');
      calls = 0;
      await writer.documents.compareAndSet('a', version, null);
      await until(() => calls > 0, 'a notification of the deletion');
      await untilWatches(1);
      end();
      await untilWatches(0);
    },
  );
});

describe('the server time', () => {
  it('costs one probe, however often documents are read', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { documents, proxy } = await connect(fixture);
    let transactions = 0;
    proxy.holdReply(([name]) => {
      if (name === 'multi') transactions++;
      return false;
    });
    for (let round = 0; round < 5; round++) await Promise.all([documents.read([]), readOne(documents, 'a')]);
    expect(transactions).toBe(1);
  });

  it.each([-5, 0.5, 5])('is unaffected when the wall clock is changed by %d hours', async (hours) => {
    await using fixture = new ZookeeperFixture(server);
    const { documents } = await connect(fixture);
    const { nowMs } = await documents.read([]);
    using _ = new WallClock(Date.now() + hours * HOUR_MS);
    for (const client of [documents, (await connect(fixture)).documents])
      expect(Math.abs((await client.read([])).nowMs - nowMs)).toBeLessThan(60_000);
  });
});

it('reports a restore, and rejects the versions that it undid', async () => {
  await using fixture = new ZookeeperFixture(server);
  const { documents, reports } = await connect(fixture);
  const saved = await documents.compareAndSet('a', undefined, 'saved');
  const restore = await (await ZookeeperData.of(server)).backUp();
  const undone = await documents.compareAndSet('a', saved, 'undone');
  for (let at = 0; at < 50; at++) await documents.compareAndSet(`n${at}`, undefined, '');
  await restore();
  await until(async () => (await readOne(documents, 'a').catch(() => undefined))?.text === 'saved', 'a read');
  expect(reports[0]?.message).toMatch(/wiped or restored/);
  expect(await documents.compareAndSet('a', saved, 'new')).toBeDefined();
  expect(await documents.compareAndSet('a', undone, 'late')).toBeUndefined();
});

it('lists more names than fit in jute.maxbuffer, in small pages, while a lock is held', async () => {
  const [count, length] = IS_SAMPLED ? [4_000, 300] : [100_000, 20];
  await using fixture = new ZookeeperFixture(server);
  await using admin = await ZookeeperAdmin.connect(server.port);
  const { backend, documents, root } = await connect(fixture);
  const names = Array.from({ length: count }, (_, at) => String(at).padStart(length, '0'));
  for (const bucket of new Set(names.map((name) => bucketPath(root, name))))
    await createPath(admin.session, bucket, OPEN_ACL);
  for (let at = 0; at < count; at += 500)
    await admin.call(
      multi(
        names.slice(at, at + 500).map((name) => create(documentPath(root, name), 'persistent', OPEN_ACL)),
      ),
    );
  const grant = granted(await backend.claim(fixture.claim()));
  for await (const page of documents.list('')) expect(page.length).toBeLessThan(1_000);
  expect(await listAll(documents)).toEqual(names);
  expect(await backend.release(grant)).toBe('released');
});
