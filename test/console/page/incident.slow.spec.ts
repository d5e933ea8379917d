import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { runCommandLine } from '../../../lib/cli/run.js';
import { root, run } from '../../../scripts/run.mjs';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';
import { go, useBrowser, visitUrl } from './visit.js';

useBrowser();

const PROGRAM = 'test/console/page/shop-process';

class Instance {
  output = '';
  private readonly child;

  constructor(program: string, url: string, identity: string) {
    this.child = spawn(process.execPath, [program, url, identity], {
      env: { ...process.env, NO_COLOR: '1' },
    });
    for (const stream of [this.child.stdout, this.child.stderr])
      stream.setEncoding('utf8').on('data', (chunk: string) => (this.output += chunk));
  }

  get consoleUrl(): string {
    if (this.child.exitCode !== null) throw new Error(`The instance has exited: ${this.output}`);
    return /listening at (\S+)/.exec(this.output)?.[1] ?? '';
  }

  call(command: string): void {
    this.child.stdin.write(`${command}\n`);
  }

  logs(line: RegExp): Promise<void> {
    return until(() => line.test(this.output), `a line with ${line}`, undefined, 50);
  }

  async stop(): Promise<void> {
    const exit = this.child.exitCode ?? once(this.child, 'exit');
    this.child.kill('SIGKILL');
    await exit;
  }
}

let server: RedisServer;
let library: CompiledLibrary;
let first: Instance;
let second: Instance;

beforeAll(async () => {
  server = await RedisServer.start();
  library = await CompiledLibrary.make(PROGRAM);
  const program = library.pathOf(PROGRAM);
  // where the compiled library looks for the page
  await run(process.execPath, [
    join(root, 'scripts/build/console-page.mjs'),
    join(program, '../../../../dist/console'),
  ]);
  [first, second] = [
    new Instance(program, server.url, 'shop-1'),
    new Instance(program, server.url, 'shop-2'),
  ];
  await untilReady(() => first.consoleUrl !== '' && second.consoleUrl !== '', 'both instances listen');
});

afterAll(async () => {
  await Promise.all([first?.stop(), second?.stop()]);
  await library?.[Symbol.asyncDispose]();
  await server?.stop();
});

async function cli(line: string): Promise<{ readonly code: number; readonly output: string }> {
  const stream = new PassThrough();
  const output = text(stream);
  const io = { input: Readable.from([]), output: stream, notes: stream };
  const code = await runCommandLine(line.split(' '), {
    ...io,
    environment: { INTERLOCK_URL: server.url, INTERLOCK_PREFIX: 'interlock' },
  });
  stream.end();
  return { code, output: await output };
}

/** An instance logs a problem up to a second before it publishes the report that the CLI reads. */
function untilPrinted(line: string, expected: RegExp): Promise<void> {
  return until(
    async () => expected.test((await cli(line)).output),
    `${line} prints ${expected}`,
    undefined,
    200,
  );
}

async function holdersOf(key: string): Promise<string[]> {
  const lock = JSON.parse((await cli(`inspect ${key} --json`)).output) as {
    holders: { fence: string }[];
  } | null;
  return lock?.holders.map(({ fence }) => fence) ?? [];
}

async function confirmRelease(page: Page, answer: string): Promise<void> {
  await page.getByRole('button', { name: 'Release lock' }).click();
  await page.getByText(answer).waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
}

describe('with two instances, the log, the CLI and the console', () => {
  it('clear a hung message from the terminal and from the browser, which unblocks its key', async () => {
    const output = (): string => first.output + second.output;
    const sees = (line: string): Promise<void> => until(() => output().includes(line), line, undefined, 50);
    const idOf = (key: string): string =>
      new RegExp(`hanging order of ${key} as (\\S+)`).exec(output())?.[1] ?? '';
    for (const key of ['ann', 'bob']) {
      for (const data of ['hanging', 'next']) first.call(`order ${key} ${data}`);
      await sees(`shipping hanging order of ${key}`);
    }
    await untilPrinted('queues', /^orders +2 +0 +2 +0 /m);

    expect((await cli('messages orders --state in-flight')).output).toContain(idOf('ann'));
    expect((await cli(`reject orders ${idOf('ann')} --yes`)).code).toBe(0);
    await sees('shipping next order of ann');
    expect(output()).not.toContain('shipping next order of bob');

    const page = await visitUrl(second.consoleUrl, { at: '#queue=orders?state=in-flight' });
    await page
      .getByRole('button', { name: `Move to dead letters…: ${idOf('bob')}` })
      .first()
      .click();
    await page.getByText('may keep running beside the next one').waitFor();
    await page.getByRole('button', { name: 'Move to dead letters', exact: true }).click();
    await page.getByText('to the dead letters of "orders"').waitFor();
    await sees('shipping next order of bob');

    for (const key of ['ann', 'bob']) await sees(`aborted hanging order of ${key}`);
    expect((await cli('dead orders')).output).toMatch(/ ann .* at a terminal\n.* bob .* rejected by anna\n$/);
    // the other tests expect no warning about dead letters
    for (const key of ['ann', 'bob']) await cli(`delete-dead orders ${idOf(key)} --yes`);
  });

  it('name the method that is stuck, and a release frees only that holder', async () => {
    first.call('reserve Zürich');
    await first.logs(/holding inventory:Zürich/);
    for (let callers = 0; callers < 3; callers++) second.call('reserve Zürich');
    second.call('pay Zürich');
    await second.logs(/pay Zürich: LockTimeoutError/);

    await second.logs(/The lock "inventory:Zürich" is stuck.*Checkout\.reserve/);
    for (const command of ['inspect inventory:Zürich', 'contention'])
      await untilPrinted(command, /Checkout\.reserve/);
    const [stuckFence] = await holdersOf('inventory:Zürich');

    const [page, colleague] = [await visitUrl(second.consoleUrl), await visitUrl(first.consoleUrl)];
    for (const one of [page, colleague]) {
      const banner = one.getByRole('region', { name: '1 stuck lock' });
      await banner.getByText('3 waiters').waitFor();
      expect(await banner.innerText()).toMatch(/inventory:Zürich.*Checkout\.reserve.*shop-1.*renews/s);
    }
    await go(page, '#locks');
    await page.getByRole('row', { name: /^inventory:Zürich/ }).waitFor();
    await page.getByRole('searchbox').fill('Zürich');
    await page.getByText('1 found').waitFor();
    for (const one of [page, colleague])
      await one.getByRole('button', { name: 'Release…: inventory:Zürich' }).click();
    expect(await page.getByRole('dialog').innerText()).toContain('held by Checkout.reserve on shop-1');

    await confirmRelease(page, 'was force-released');
    await first.logs(/"inventory:Zürich".*an operator.*anna.*released it/);
    await second.logs(/holding inventory:Zürich/);
    const next = await holdersOf('inventory:Zürich');
    expect(next).toEqual([expect.not.stringMatching(`^${stuckFence}$`)]);
    await confirmRelease(colleague, 'the holder that you saw no longer holds');
    expect((await cli(`release inventory:Zürich --fence ${stuckFence} --yes`)).code).toBe(1);
    expect(await holdersOf('inventory:Zürich')).toEqual(next);
  });

  it('name both methods of a deadlock, and releasing one holder lets both continue', async () => {
    first.call('transfer 17 52');
    second.call('refund 52 17');
    await Promise.all([first.logs(/holding account:17/), second.logs(/holding account:52/)]);
    for (const instance of [first, second]) instance.call('continue');

    const namesBoth = /Deadlock(?=.*Bank\.transfer)(?=.*Bank\.refund)/;
    await until(() => namesBoth.test(first.output + second.output), 'the deadlock is logged');
    for (const command of ['inspect account:17', 'contention'])
      await untilPrinted(command, new RegExp(namesBoth, 'is'));

    const page = await visitUrl(second.consoleUrl);
    const banner = page.getByRole('region', { name: '1 deadlock' });
    const step = (key: string) =>
      banner.getByRole('listitem').filter({ has: page.getByRole('button', { name: key }) });
    expect(await step('account:17').innerText()).toMatch(/Bank\.transfer.*shop-1.*waits for account:52/s);
    expect(await step('account:52').innerText()).toMatch(/Bank\.refund.*shop-2.*waits for account:17/s);

    await step('account:17').getByRole('button').click();
    await confirmRelease(page, 'was force-released');
    await second.logs(/refund 52 17: done/);
    await first.logs(/"account:17".*an operator.*released it/);
    await first.logs(/transfer 17 52: /);
    expect(second.output).not.toMatch(/"account:52".*was lost/);
    await banner.waitFor({ state: 'detached' });
  });
});
