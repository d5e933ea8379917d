import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { redis } from '../../lib/backends/redis/index.js';
import { runningGroupsOf, signalGroup } from '../../lib/cli/process-groups.js';
import { Locks } from '../../lib/core/locks.js';
import type { LockMessage } from '../../lib/core/telemetry/events.js';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';
import { runCli } from './run-cli.js';
import { ShellProcess } from './shell-process.js';

/** Prints the signals that it receives, and ends with code 3 after a line of input. */
const WORKER = `
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2', 'SIGWINCH'])
  process.on(name, () => console.log('got ' + name));
process.stdin.on('data', (line) => { console.log('read ' + line); process.exit(3); });
console.log('ready');`;
const WORKER_COMMAND = [process.execPath, '-e', WORKER];
/** The shell ends at a signal, without passing it on. */
const BEHIND_SHELL = ['sh', '-c', '"$@"; true', 'sh'];

let library: CompiledLibrary;
let server: RedisServer;
let locks: Locks;
let key: string;
let keys = 0;

beforeAll(async () => {
  [library, server] = await Promise.all([CompiledLibrary.make(), RedisServer.start()]);
  locks = new Locks(redis(server.url), { identity: 'web-1', prefix: 'shop', callTimeout: '10s' });
});
beforeEach(() => void (key = `seat:${++keys}`));
afterAll(async () => {
  await locks.stop();
  await Promise.all([server.stop(), library[Symbol.asyncDispose]()]);
});

const argsOf = (args: string[]): string[] => ['lock', key, '--url', server.url, '--prefix', 'shop', ...args];
const commandOf = (args: string[]): string[] => [
  process.execPath,
  library.pathOf('lib/cli/main'),
  ...argsOf(args),
];
const start = (...args: string[]): ShellProcess => new ShellProcess(commandOf(args));
const run = (...args: string[]): ReturnType<typeof runCli> => runCli(...argsOf(args));
const isHeld = async (): Promise<boolean> => (await locks.inspect(key)) !== null;

describe('lock without a command', () => {
  it('waits for the holder that it names, and holds the key until it is interrupted', async () => {
    const lease = await locks.acquire(key);
    await using cli = start();
    await cli.prints('Waiting');
    expect(cli.notes).toMatch(/^Waiting for "seat:\d+", which is held by .*web-1.*\n$/);
    await lease.release();
    await cli.prints(`Holding "${key}" under the prefix "shop"`);
    await expect(locks.acquire(key, { wait: 0 })).rejects.toThrow(
      `${hostname().slice(-20)}:${cli.child.pid}`,
    );
    cli.child.kill('SIGINT');
    expect([await cli.exitCode, cli.output, await isHeld()]).toEqual([0, '', false]);
  });

  it('renews a lease of --ttl until --for has passed', async () => {
    const running = run('--ttl', '2s', '--for', '3s');
    await until(isHeld, 'it holds the key');
    expect((await locks.inspect(key))?.holders[0]?.expiresInMs).toBeLessThanOrEqual(2_000);
    const { code, notes } = await running;
    checkTiming(() => expect(notes).toMatch(/^Holding .*\nReleasing .*\n$/));
    expect([code, await isHeld()]).toEqual([0, false]);
  });

  it('exits with 1 when the lock is lost', async () => {
    await using cli = start('--ttl', '3s');
    await cli.prints('Holding');
    await locks.forceRelease(key);
    expect([await cli.exitCode, cli.notes]).toEqual([1, expect.stringContaining('Lost the lock')]);
  });
});

describe('lock with a command', () => {
  it('passes on the arguments, input, output, fencing token and exit code', async () => {
    const args = ['--help', '--url', '--', '', 'a b', '$HOME;*', 'reject'];
    await using cli = start(
      '--',
      'sh',
      '-c',
      'printf "[%s]" "$INTERLOCK_FENCE" "$@"; cat; echo own >&2; exit 42',
      'sh',
      ...args,
    );
    await cli.prints('[reject]');
    const fence = (await locks.inspect(key))?.holders[0]?.fence;
    cli.child.stdin.end('input');
    expect([await cli.exitCode, await isHeld()]).toEqual([42, false]);
    expect(cli.output).toBe(`[${[fence, ...args].join('][')}]input`);
    expect(cli.notes).toMatch(/^Holding .*\nown\nReleasing .*\n$/);
  });

  it.each<[number, string[], string]>([
    [137, ['sh', '-c', 'kill -9 $$'], 'Releasing'],
    [127, ['echo ran'], 'Could not run "echo ran": it was not found'],
    [126, ['/'], 'Check that it is an executable file'],
  ])('releases the lock and exits with %i for %j', async (code, command, note) => {
    expect(await run('--', ...command)).toMatchObject({ code, notes: expect.stringContaining(note) });
    expect(await isHeld()).toBe(false);
  });

  it.each(['0', '200ms'])('runs nothing and exits with 75 after --wait %s', async (wait) => {
    await locks.acquire(key);
    await using cli = start('--wait', wait, '--', 'echo', 'ran');
    expect([await cli.exitCode, cli.output]).toEqual([75, '']);
    checkTiming(() => expect(cli.notes).toMatch(/it is held by .*web-1.*increase --wait/));
  });

  it('does not count the time to connect towards --wait', async () => {
    await using proxy = await FaultProxy.to(server.port);
    await proxy.refuse();
    await using cli = start('--url', proxy.url, '--wait', '0', '--', 'echo', 'ran');
    await cli.prints(`127.0.0.1:${proxy.port}`);
    // longer than the call timeout, which limits a single attempt
    await sleep(1_500);
    await proxy.listen();
    expect([await cli.exitCode, cli.output]).toEqual([0, 'ran\n']);
  });

  it.each([
    ['linux', 'typeorm-missing', 'use sh -c.'],
    ['win32', 'typeorm-missing', 'use cmd /c.'],
    ['win32', '/', 'use cmd /c.'],
  ])('names the shell of %s if it cannot run %s', async (platform, file, advice) => {
    const setPlatform = `data:text/javascript,Object.defineProperty(process, 'platform', { value: '${platform}' })`;
    await using cli = new ShellProcess(commandOf(['--', file]).toSpliced(1, 0, '--import', setPlatform));
    await cli.exitCode;
    expect(cli.notes).toContain(advice);
  });

  it('does not wait for a process that the command has left in the background', async () => {
    await using cli = start('--', 'sh', '-c', 'sleep 300 >&- 2>&- & echo $!');
    expect([await cli.exitCode, await isHeld()]).toEqual([0, false]);
    expect(process.kill(Number.parseInt(cli.output))).toBe(true);
  });

  it('lets the command outlast its --ttl while renewals succeed', async () => {
    const { code, notes } = await run('--ttl', '2s', '--', 'sleep', '3');
    checkTiming(() =>
      expect([code, notes]).toEqual([0, expect.stringMatching(/^Holding .*\nReleasing .*\n$/)]),
    );
  });

  it('outlives the reader of its standard error', async () => {
    await using cli = start('--', ...WORKER_COMMAND);
    cli.child.stderr.destroy();
    await cli.prints('ready');
    cli.type('\n');
    expect([await cli.exitCode, await isHeld()]).toEqual([3, false]);
  });

  it.each([
    ['k psql -h db', 'put -- before the command'],
    ['k psql -U app', 'put -- before the command'],
    ['k -v -- true', '--version would not run the command'],
    ['k -h -- true', '--help would not run the command'],
    ['k --', 'needs a command after --'],
    ['-- true', 'needs a KEY'],
    ['k --wait soon', '--wait is "soon"'],
    ['k --ttl 0', '--ttl is "0"'],
  ])('refuses "lock %s"', async (args, note) => {
    const result = await runCli('--url', server.url, 'lock', ...args.split(' '));
    expect(result).toEqual({ code: 2, output: '', notes: expect.stringContaining(note) });
  });
});

describe('a signal to lock', () => {
  const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const;

  // hashicorp/consul#797 and #2489
  it('reaches the command, which keeps the lock until it ends', async () => {
    await using cli = start('--', ...WORKER_COMMAND);
    await cli.prints('ready');
    for (const signal of [...SIGNALS, ...SIGNALS, 'SIGWINCH'] as const) {
      cli.output = '';
      cli.child.kill(signal);
      await cli.prints(`got ${signal}`);
      expect(await isHeld()).toBe(true);
    }
    cli.type('\n');
    expect([await cli.exitCode, await isHeld()]).toEqual([3, false]);
  });

  it.each<[string, string[]]>([
    ['a child', []],
    ['a child in another process group', ['timeout', '300']],
  ])('reaches %s, which keeps the lock after the command has ended', async (_, wrapper) => {
    await using cli = start('--', ...BEHIND_SHELL, ...wrapper, ...WORKER_COMMAND);
    await cli.prints('ready');
    cli.child.kill('SIGTERM');
    await cli.prints('got SIGTERM');
    await cli.prints('waiting for its children');
    expect(await isHeld()).toBe(true);
    cli.type('\n');
    expect([await cli.exitCode, await isHeld()]).toEqual([143, false]);
  });

  it('ends it with SIGINT after the release, if the command has died of that', async () => {
    await using cli = start('--ttl', '1h', '--', 'sh', '-c', 'echo ready; exec sleep 100');
    await cli.prints('ready');
    cli.child.kill('SIGINT');
    await cli.exitCode;
    expect([cli.child.signalCode, await isHeld()]).toEqual(['SIGINT', false]);
  });

  it.each([[[]], [['--', 'echo', 'ran']]])('ends it with SIGINT while it waits: %j', async (command) => {
    await locks.acquire(key);
    await using cli = start(...command);
    await cli.prints('Waiting');
    cli.child.kill('SIGINT');
    await cli.exitCode;
    expect([cli.child.signalCode, cli.output, (await locks.inspect(key))?.waiting]).toEqual([
      'SIGINT',
      '',
      0,
    ]);
  });

  it('does not end it with SIGINT if the command has handled that', async () => {
    await using cli = start('--', 'sh', '-c', 'trap "exit 130" INT; echo ready; while :; do sleep 1; done');
    await cli.prints('ready');
    cli.child.kill('SIGINT');
    expect(await cli.exitCode).toBe(130);
  });

  it('is not raised if only the command has received SIGINT', async () => {
    await using cli = start('--', 'sh', '-c', 'kill -INT $$');
    expect(await cli.exitCode).toBe(130);
  });

  it('ends the attempts to connect', async () => {
    await using proxy = await FaultProxy.to(server.port);
    await proxy.refuse();
    await using cli = start('--url', proxy.url, '--', 'echo', 'ran');
    await cli.prints(`127.0.0.1:${proxy.port}`);
    cli.child.kill('SIGTERM');
    expect([await cli.exitCode, cli.output]).toEqual([75, '']);
    expect(cli.notes).toContain('SIGTERM ended the wait');
  });

  it('leaves a command behind nohup running under the lock', async () => {
    await using cli = start('--', 'nohup', 'sh', '-c', 'echo ready; sleep 1; echo done');
    await cli.prints('ready');
    cli.child.kill('SIGHUP');
    await cli.prints('done');
    await cli.prints('Releasing');
  });

  it('does not wait for a child that nothing reaps, as under PID 1 of a container', async () => {
    // `cat` becomes the parent of the session's only process, and never reaps it
    await using parent = new ShellProcess(['sh', '-c', `setsid sh -c 'echo $$; exec sleep 60' & exec cat`]);
    await parent.prints('\n');
    const session = Number.parseInt(parent.output);
    parent.type('replaced');
    await parent.prints('replaced');
    expect(runningGroupsOf(session)).toEqual([session]);
    process.kill(session);
    await until(() => runningGroupsOf(session).length === 0, 'the zombie does not count');
    expect(signalGroup(session, 0)).toBe('sent');
  });

  // hashicorp/consul#4439
  it.each(variants(SIGNALS.filter((signal) => signal !== 'SIGINT')))(
    'ends the wait, and leaves the queue: %s',
    async (signal) => {
      await locks.acquire(key);
      await using cli = start('--', 'echo', 'ran');
      await cli.prints('Waiting');
      cli.child.kill(signal);
      expect([await cli.exitCode, cli.output]).toEqual([75, '']);
      expect(cli.notes).toContain(`${signal} ended the wait`);
      expect(await locks.inspect(key)).toMatchObject({ waiting: 0 });
    },
  );

  // hashicorp/consul#1155
  it('keeps the command from starting if it arrives together with the lock', async () => {
    const interrupt = (message: unknown): void => {
      if ((message as LockMessage).event.type === 'acquired') setImmediate(() => process.emit('SIGQUIT'));
    };
    subscribe('nestjs-interlock', interrupt);
    const result = await run('--', 'true').finally(() => unsubscribe('nestjs-interlock', interrupt));
    expect(result).toMatchObject({ code: 75, notes: `SIGQUIT ended the wait for "${key}".\n` });
    expect(await isHeld()).toBe(false);
  });
});

describe('lock at a terminal', () => {
  function startAtTerminal(...args: string[]): ShellProcess {
    const words = commandOf(args).map((word) => `'${word.replaceAll("'", `'\\''`)}'`);
    return new ShellProcess(['script', '-qec', `exec ${words.join(' ')}`, '/dev/null'], {
      env: { SHELL: '/bin/sh' },
    });
  }

  it('lets the command read it, delivers Ctrl+C once, and refuses Ctrl+Z', async () => {
    await using terminal = startAtTerminal('--', ...WORKER_COMMAND);
    await terminal.prints('ready');
    terminal.type('\x03');
    await terminal.prints('got SIGINT');
    terminal.type('\x1a');
    await terminal.prints('cannot renew');
    terminal.type('yes\n');
    expect([await terminal.exitCode, await isHeld()]).toEqual([3, false]);
    expect(terminal.output.match(/got SIGINT|read yes/g)).toEqual(['got SIGINT', 'read yes']);
  });

  it('lets Ctrl+C at a confirmation stop the calling script', async () => {
    await locks.acquire(key);
    const release = commandOf([]).with(2, 'release').join(' ');
    await using terminal = new ShellProcess([
      'script',
      '-qec',
      `bash -c '${release}; echo continued'`,
      '/dev/null',
    ]);
    await terminal.prints('[y/N]');
    terminal.type('\x03');
    await terminal.exitCode;
    expect(terminal.output).not.toContain('continued');
  });

  it('ends the command and releases the lock when the terminal closes', async () => {
    await using terminal = startAtTerminal('--ttl', '1h', '--', 'sleep', '100');
    await terminal.prints('Holding');
    terminal.child.kill('SIGKILL');
    await until(async () => !(await isHeld()), 'the lock is released');
  });
});

describe('a lock that is lost under a command', () => {
  it('sends its children SIGTERM, then SIGKILL, and exits with 1', async () => {
    await using cli = start('--ttl', '3s', '--', ...BEHIND_SHELL, ...WORKER_COMMAND);
    await cli.prints('ready');
    await locks.forceRelease(key);
    expect([await cli.exitCode, cli.output]).toEqual([1, 'ready\ngot SIGTERM\n']);
    expect(cli.notes).toMatch(/Lost the lock.*Sent SIGKILL/s);
  });

  it('is noticed without a server', async () => {
    await using other = await RedisServer.start();
    await using cli = start('--url', other.url, '--ttl', '2s', '--', 'sleep', '100');
    await cli.prints('Holding');
    await other.stop();
    expect(await cli.exitCode).toBe(1);
    expect(cli.notes).toContain('no renewal was confirmed');
    expect(cli.notes).not.toContain('SIGKILL');
  });

  it('stops the command before the lease ends, and exits with 1 even if the server returns', async () => {
    await using proxy = await FaultProxy.to(server.port);
    const script = 'trap "echo stopping; read line; exit 0" TERM; echo ready; sleep 100 & wait';
    await using cli = start('--url', proxy.url, '--ttl', '9s', '--', 'sh', '-c', script);
    await cli.prints('ready');
    proxy.pause();
    await cli.prints('stopping');
    proxy.resume();
    cli.type('\n');
    expect([await cli.exitCode, await isHeld()]).toEqual([1, false]);
    expect(cli.notes).toContain('Stopping the command');
    checkTiming(() => expect(cli.notes).not.toContain('Lost the lock'));
  });

  it('sends SIGTERM only once when the lease then ends', async () => {
    await using proxy = await FaultProxy.to(server.port);
    await using cli = start('--url', proxy.url, '--ttl', '3s', '--', ...WORKER_COMMAND);
    await cli.prints('ready');
    proxy.pause();
    await cli.prints('Sent SIGKILL');
    proxy.resume();
    expect([await cli.exitCode, cli.output]).toEqual([1, 'ready\ngot SIGTERM\n']);
    expect(cli.notes).toContain('Lost the lock');
  });

  it('fails a successful command even if only the release reveals it', async () => {
    await using cli = start('--ttl', '1h', '--', 'cat');
    await cli.prints('Holding');
    await server.call('DEL', `{shop:${key}}`);
    cli.child.stdin.end();
    expect(await cli.exitCode).toBe(1);
    expect(cli.notes.match(/Lost the lock/g)).toHaveLength(1);
  });
});
