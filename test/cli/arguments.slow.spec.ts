import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { RedisServer } from '../support/servers/redis-server.js';
import { runCli } from './run-cli.js';

let server: RedisServer;
beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());

const run = (args: string): ReturnType<typeof runCli> => runCli('--url', server.url, ...args.split(' '));

describe('a flag that a command ignores', () => {
  it('causes a warning, and the command still runs', async () => {
    expect(await run('pause-queue mail --for 1s --json')).toEqual({
      code: 0,
      output: '{"queue":"mail","paused":true}\n',
      notes: expect.stringMatching(/^Warning: pause-queue ignores --for /),
    });
  });

  it.each([
    ['ls --interval 1s --create --create', '--interval --create'],
    ['release k --force', '--force'],
    ['reschedule j --reset --time-zone UTC', '--time-zone'],
    ['lock k --for 1s -- true', '--for'],
  ])('is named once for "%s"', async (args, flags) => {
    expect((await run(args)).notes.match(/(?<=ignores )\S+/g)).toEqual(flags.split(' '));
  });

  it.each([
    'ls --json --yes --prefix shop',
    'release k --fence 1',
    'clear-once k --force',
    'watch --interval 1s --for 0',
    'console --port 0 --write --for 0',
    'schedules --handler h --state paused --cursor a',
    'messages q --state dead --cursor 0',
    'dead q --cursor 0',
    'reschedule j --cron @daily --time-zone UTC',
    'reschedule j --reset',
    'lock k --for 0 --wait 1s --ttl 9s --create',
    'lock k -- true --force',
  ])('is not reported for "%s"', async (args) => {
    expect((await run(args)).notes).not.toMatch(/ignores|Unknown option/);
  });
});

describe('a URL in place of an argument', () => {
  const COMMANDS = [
    ...'ls inspect release inspect-once clear-once schedules runs trigger pause resume cancel show rerun remove messages resume-queue dead redrive sql'
      .split(' ')
      .map((command) => `${command} URL`),
    ...['reject', 'retry-dead', 'delete-dead'].flatMap((command) => [`${command} URL 1`, `${command} q URL`]),
    'watch URL --for 0',
    'reschedule URL --reset',
    'lock URL --for 0',
    'lock k -- URL',
    'pause-queue URL',
    'queues',
  ];

  it.each([
    ['a password', 'redis://app:s3cret@127.0.0.1:1'],
    ['unescaped characters', 'redis://:s3cret"/@\\s3cret@127.0.0.1'],
    ['a web address', 'https://app:12s3cret/@127.0.0.1:1'],
    ['a long token', `rediss://app:${'s3cret'.repeat(60)}@127.0.0.1`],
    ['a parameter', 'postgres://127.0.0.1/shop?password=s3cret'],
  ])('is printed without its secret: %s', async (_, url) => {
    const leaks: string[] = [];
    for (const command of COMMANDS.flatMap((args) => [args, `--json --yes ${args}`])) {
      const { output, notes } = await run(command.replace('URL', url));
      if ((output + notes).includes('s3cret')) leaks.push(`${command}: ${output}${notes}`);
    }
    expect(leaks).toEqual([]);
  });

  it.each([
    'user:a@example.com:12',
    'page:https://example.com/@shop',
    'page:https://example.com:8443/u/a@b.c',
  ])('leaves the key %s unchanged', async (key) => {
    expect(JSON.parse((await run(`release ${key} --json`)).output)).toEqual({ key, released: false });
  });
});
