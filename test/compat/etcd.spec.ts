import { afterAll, expect, it } from '@jest/globals';
import { EtcdFixture } from '../support/backends/etcd-fixture.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { collectionOf, listAll } from '../support/suites/document-link-contract.js';
import { AppProcess } from './app-process.js';
import { releasesFrom } from './releases/index.mjs';
import { describeSharedLocks } from './shared-locks.js';
import { describeSharedSchedules } from './shared-schedules.js';
import { describeStoredData } from './stored-data.js';

const server = await EtcdServer.start();
afterAll(() => server.stop());
const shared = { kind: 'etcd', url: server.url } as const;

describeSharedLocks('0.1b', shared);
describeStoredData('0.1c', shared);
describeSharedSchedules(shared);

for (const release of releasesFrom('0.1b', '0.1b'))
  it(`${release} neither lists nor removes documents that are named like its locks`, async () => {
    await using fixture = new EtcdFixture(server);
    const documents = collectionOf((await fixture.client()).backend, 'documents');
    // More than a page of the lock listing.
    const names = Array.from({ length: 510 }, (_, nth) => `documents:seat:1/${nth}`);
    await Promise.all(names.map((name) => documents.compareAndSet(name, undefined, '{}')));
    await using old = await AppProcess.start('locks', release, shared, 'documents');
    expect(await old.do('inspect', 'seat:1')).toBeNull();
    await old.do('hold', 'seat:1');
    expect((await old.do('list', '')).filter((key) => key.includes('seat'))).toEqual(['seat:1']);
    expect(await old.do('forceRelease', 'seat:1')).toBe(true);
    expect(await listAll(documents)).toEqual(names.sort());
  });
