import { afterAll, expect, it } from '@jest/globals';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { ZookeeperFixture } from '../support/backends/zookeeper-fixture.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { collectionOf, readOne } from '../support/suites/document-link-contract.js';
import { AppProcess } from './app-process.js';
import { releasesFrom } from './releases/index.mjs';
import { describeSharedLocks } from './shared-locks.js';
import { describeSharedSchedules } from './shared-schedules.js';
import { describeStoredData } from './stored-data.js';

const server = await ZookeeperServer.start();
afterAll(() => server.stop());
const shared = { kind: 'zookeeper', url: server.url } as const;

describeSharedLocks('0.1b', shared);
describeStoredData('0.1c', shared);
describeSharedSchedules(shared);

for (const release of releasesFrom('0.1b', '0.1b'))
  it(`${release} neither lists nor changes a document that is named like its lock`, async () => {
    await using fixture = new ZookeeperFixture(server);
    const documents = collectionOf((await fixture.start(zookeeper(server.url))).backend, 'compat');
    const name = 'beside:order';
    const version = await documents.compareAndSet(name, undefined, 'text');
    await using old = await AppProcess.start('locks', release, shared, 'beside');
    expect(await old.do('inspect', 'order')).toBeNull();
    // Its sweep selects and inspects keys in the same way as its listing.
    expect((await old.do('list', '')).join()).not.toMatch(/order|documents/);
    await old.do('hold', 'order', { wait: 0 });
    expect(await old.do('list', 'order')).toEqual(['order']);
    expect(await old.do('forceRelease', 'order')).toBe(true);
    expect(await readOne(documents, name)).toEqual({ name, version, text: 'text' });
  });
