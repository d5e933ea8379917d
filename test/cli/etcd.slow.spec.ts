import { expect, it } from '@jest/globals';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { inTime } from './in-time.js';
import { etcd } from '../../lib/backends/etcd/index.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { Locks } from '../../lib/core/locks.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { until } from '../support/until.js';

it('the command line runs ls, inspect, doctor and release on etcd', async () => {
  await using server = await EtcdServer.start();
  const holder = new Locks(etcd(server.url, { folder: '/shops' }), {
    identity: 'web-1',
    prefix: 'shop',
    ttl: '9s',
  });
  const lease = await holder.acquire('seat:12');
  const call = async (...args: string[]): Promise<{ code: number; said: string }> => {
    const output = new PassThrough();
    const all = [...args, '--url', `etcd://${server.address}/shops`, '--prefix', 'shop'];
    const terminal = {
      input: Readable.from(['']),
      output,
      notes: output,
      environment: { INTERLOCK_PREFIX: 'interlock' },
    };
    const code = await runCommandLine(all, terminal);
    output.end();
    return inTime({ code, said: await text(output) });
  };
  expect((await call('ls')).said).toMatch(/^seat:12 +exclusive +web-1 +\d+ +\d+(\.\d+)? m?s +0$/m);
  expect((await call('inspect', 'seat:12')).said).toMatch(/^web-1 +held +1 +\d+ /m);
  expect(await call('doctor')).toMatchObject({ code: 0, said: expect.stringMatching(/leader/) });
  expect(await call('release', 'seat:12', '--yes')).toMatchObject({ code: 0 });
  await until(() => lease.signal.aborted, 'the holder finds out');
  await holder.stop();
});
