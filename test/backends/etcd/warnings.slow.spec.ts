import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { runCommandLine } from '../../../lib/cli/run.js';
import { Locks } from '../../../lib/core/locks.js';
import { EtcdCluster, EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { intercept } from './interception.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

async function startupWarnings(url: string, folder = 'unused'): Promise<string[]> {
  const locks = new Locks(etcd(url, { folder }), { prefix: 'app' });
  const warnings: string[] = [];
  locks.events$.subscribe((event) => {
    if (event.type === 'backend-error') warnings.push(event.error.message);
  });
  await locks.start();
  await locks.stop();
  return warnings;
}

async function cli(...args: string[]): Promise<{ code: number; output: string; notes: string }> {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const code = await runCommandLine(args, {
    input: Readable.from(['']),
    output,
    notes,
    environment: { INTERLOCK_PREFIX: 'interlock' },
  });
  return { code, output: await text(output.end()), notes: await text(notes.end()) };
}

describe('a folder that differs only in its leading slash', () => {
  it('is reported at startup, by ls and by doctor while a process uses it', async () => {
    await using fixture = new EtcdFixture(server);
    await fixture.client();
    const warning = expect.stringMatching(/folder "\/interlock".*"interlock".*do not exclude each other/);
    const url = `etcd://${server.address}/interlock`;
    expect(await startupWarnings(server.url, '/interlock')).toEqual([warning]);
    expect(await cli('ls', '--json', '--url', url)).toEqual({ code: 0, output: '[]\n', notes: warning });
    expect(await cli('doctor', '--url', url)).toEqual({ code: 0, output: warning, notes: '' });
  });

  it('is reported when it has only locks, but not for unrelated data', async () => {
    await using fixture = new EtcdFixture(server);
    await server.put('/shop/config:colour', 'blue');
    expect(await startupWarnings(server.url, 'shop')).toEqual([]);
    const { backend } = await fixture.client({ folder: '/shop' });
    await granted(backend, fixture.claim({ ttlMs: 120_000 }));
    await backend.stop();
    expect(await startupWarnings(server.url, 'shop')).toEqual([expect.stringContaining('"/shop"')]);
  });
});

describe('a database that grows towards its quota', () => {
  it('is reported at startup, by health and by doctor, without documents in use', async () => {
    const dbSizeInUse = String(600 * 2 ** 20);
    intercept('Maintenance/Status', async (send) => ({ ...(await send()), dbSizeInUse }), Infinity);
    const warning = expect.stringMatching(/etcd holds 600 MiB.*auto-compaction/);
    expect(await startupWarnings(server.url)).toEqual([warning]);
    expect(await cli('doctor', '--url', `etcd://${server.address}`)).toMatchObject({
      code: 0,
      output: warning,
    });
    const locks = new Locks(etcd(server.url), { prefix: 'app' });
    await locks.start();
    const health = await locks.health({ timeout: '30s' });
    await locks.stop();
    expect(health).toMatchObject({ status: 'degraded', error: warning });
  });
});

describe('the lease revocation bug', () => {
  let cluster: EtcdCluster;
  beforeAll(async () => {
    cluster = await EtcdCluster.start();
  });
  afterAll(() => cluster.stop());

  const reportVersion = (version: string): void =>
    intercept('Maintenance/Status', async (send) => ({ ...(await send()), version }), Infinity);

  it.each([
    ['3.4.30', '3.4.31'],
    ['3.5.12', '3.5.13'],
  ])('is reported for a cluster on %s, but not on %s or for a single member', async (affected, fixed) => {
    const { url, address } = cluster.servers[0]!;
    const warning = expect.stringMatching(`etcd ${affected} can revoke live leases.*${fixed}`);
    reportVersion(affected);
    expect(await startupWarnings(url)).toEqual([warning]);
    expect(await cli('doctor', '--url', `etcd://${address}`)).toMatchObject({ code: 0, output: warning });
    expect(await startupWarnings(server.url)).toEqual([]);
    for (const version of [fixed, '3.6.0']) {
      reportVersion(version);
      expect(await startupWarnings(url)).toEqual([]);
    }
  });
});
