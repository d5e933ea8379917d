import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { RedisServer } from '../support/servers/redis-server.js';
import { runCli, runCliIn } from './run-cli.js';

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

describe('a duration without a unit', () => {
  it.each([
    ['lock k --ttl 30000 -- true', '--ttl 30000'],
    ['lock k --wait 600 -- true', '--wait 600'],
    ['lock k --for 60', '--for 60'],
    ['lock k --for 60.0', '--for 60'],
    ['watch --interval 60 --for 0', '--interval 60'],
    ['lock k --wait 1.5 -- true', '--wait 1.5'],
    ['console --port 0 --for 60', '--for 60'],
  ])('is refused in "%s"', async (args, flag) => {
    const { code, notes } = await run(args);
    expect([code, notes.split(';')[0]]).toEqual([2, `${flag} has no unit`]);
  });

  it('is not suggested for an invalid duration', async () => {
    expect((await run('lock k --wait soon')).notes).toMatch(
      /^--wait is "soon"; use a duration such as '30s'/,
    );
  });

  it.each([
    'lock k --wait 0 --for 0',
    'lock k --ttl 30s --wait 600ms --for 60ms',
    'console --port 0 --for 1ms',
  ])('is not found in "%s"', async (args) => {
    expect(await run(args)).toMatchObject({ code: 0 });
  });
});

describe('the prefix', () => {
  it.each(['ls', 'lock k -- true', 'jobs', 'queues', 'doctor', 'console --port 0 --for 0'])(
    'is required by "%s"',
    async (args) => {
      for (const INTERLOCK_PREFIX of [undefined, '']) {
        const { code, notes } = await runCliIn({ INTERLOCK_PREFIX }, [
          '--url',
          server.url,
          ...args.split(' '),
        ]);
        expect(notes).toMatch(/^--prefix is required with redis, .* INTERLOCK_PREFIX\. .* 'interlock' keeps/);
        expect(code).toBe(2);
      }
    },
  );

  it.each([
    [[], 'shop'],
    [['--prefix', 'till'], 'till'],
  ])('comes from INTERLOCK_PREFIX unless the flag is given: %j', async (flags, prefix) => {
    const args = ['lock', 'k', '--url', server.url, '--for', '0', ...flags];
    expect((await runCliIn({ INTERLOCK_PREFIX: 'shop' }, args)).notes).toContain(`prefix "${prefix}"`);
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
    ['digits before a hash sign', 'redis://app:12#s3cret@127.0.0.1:1'],
    ['digits before a slash', 'POSTGRES://app:7/s3cret@127.0.0.1:1/shop'],
    ['digits before a question mark', 'redis-sentinel://default:42?s3cret@127.0.0.1:1'],
    ['digits without a user', 'redis://:12/s3cret@127.0.0.1:1'],
    ['a user with an at sign', 'postgres://app@shop:s3cret@127.0.0.1:1/shop'],
    ['a second URL', 'copy:imaps://host:993/a:imaps://app:s3cret@host'],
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
    'imaps://host:993/ann@example.com',
    'imaps://bob@host:993/ann@example.com',
    'imaps://[::1]/ann@example.com',
    'smtp://host:25?from=ann@example.com',
    'smtp://host?from=mailto:ann@example.com',
    'kafka://a:9092,b:9092/ann@example.com',
  ])('accepts the key %s, and prints it unchanged', async (key) => {
    expect(await run(`lock ${key} --for 0`)).toMatchObject({ code: 0, notes: expect.stringContaining(key) });
    expect(JSON.parse((await run(`release ${key} --json`)).output)).toEqual({ key, released: false });
  });
});
