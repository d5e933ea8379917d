import { expect, it } from '@jest/globals';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { inTime } from './in-time.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { Locks } from '../../lib/core/locks.js';
import { zookeeper } from '../../lib/backends/zookeeper/index.js';
import { until } from '../support/until.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';

it('the command line runs ls, inspect, doctor and release on ZooKeeper', async () => {
  await using server = await ZookeeperServer.start();
  const holder = new Locks(zookeeper(`${server.url}/app`), { identity: 'web-1', prefix: 'shop', ttl: '9s' });
  const lease = await holder.acquire('seat:12');
  const callAt = async (path: string, ...args: string[]): Promise<{ code: number; said: string }> => {
    const output = new PassThrough();
    const all = [...args, '--url', `zookeeper://${server.url}/${path}`, '--prefix', 'shop'];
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
  const call = (...args: string[]): ReturnType<typeof callAt> => callAt('app', ...args);
  expect((await call('ls')).said).toMatch(/^seat:12 +exclusive +web-1 +\d+ +\d+(\.\d+)? m?s +0$/m);
  expect((await call('inspect', 'seat:12')).said).toMatch(/^web-1 +held +1 +\d+ /m);
  expect(await call('doctor')).toMatchObject({ code: 0, said: expect.stringMatching(/standalone/) });
  expect(await call('release', 'seat:12', '--yes')).toMatchObject({ code: 0 });
  await until(() => lease.signal.aborted, 'the holder finds out');
  await holder.stop();
  for (const command of ['ls', 'doctor'])
    expect(await callAt('ap', command)).toMatchObject({
      code: 1,
      said: expect.stringMatching(/no such node: \/ap\/interlock is created when an application starts/),
    });
  expect(await server.paths('/ap')).toEqual([]);
});
