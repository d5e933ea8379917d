/** Nest only rejects `listen()` when a hook fails, and an error tracker's `unhandledRejection` listener swallows that. */
import { expect, jest, test } from '@jest/globals';
import { Global, Module, type INestApplication, type ModuleMetadata } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  LeaderOnly,
  Locked,
  LockModule,
  LockService,
  memory,
  OncePerTick,
  type LockBackend,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { QueueModule } from 'nestjs-interlock/queues';
import { BackendError, faulty, ManualClock } from 'nestjs-interlock/testing';
import { closeLater } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { changed } from '../support/apps/rig.js';

const log = recordLog();

const failing = (error: BackendError): LockBackend =>
  changed(memory(), { start: () => Promise.reject(error) });
const refusing = (): LockBackend => failing(new BackendError('invalid password', 'denied'));
const REFUSAL = 'Error during startup: The lock backend "memory" did not start: invalid password';

async function create(
  options: LockModuleOptions,
  { imports = [], providers = [] }: ModuleMetadata = {},
): Promise<INestApplication> {
  const metadata = { imports: [...imports, LockModule.forRoot(options)], providers };
  return (await Test.createTestingModule(metadata).compile()).createNestApplication({ logger: false });
}

/** Returns the line that should report why the application does not start. */
async function expectedLineOf(app: INestApplication): Promise<string> {
  const error = await app.init().catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(Error);
  return `Error during startup: ${(error as Error).message}`;
}

test.each([false, true])('a refusal is logged once (startWithoutServer: %s)', async (startWithoutServer) => {
  const app = await create({ backend: refusing(), startWithoutServer }, { imports: [QueueModule.forRoot()] });
  expect([await expectedLineOf(app), log.error]).toEqual([REFUSAL, [REFUSAL]]);
});

test('an unresponsive server is logged after startTimeout', async () => {
  const clock = new ManualClock();
  const backend = faulty(memory(), { call: 1, method: 'start', fault: 'hang' });
  const line = expectedLineOf(await create({ backend, clock, startTimeout: '2s' }));
  await clock.advance(2_000);
  expect([await line]).toEqual(log.error);
});

test('a refusal is logged if an earlier hook of the application meets it first', async () => {
  class Migrations {
    @Locked('migrate')
    async onModuleInit(): Promise<void> {}
  }
  @Global()
  @Module({ providers: [Migrations], exports: [Migrations] })
  class DatabaseModule {}
  const ownHook = jest.spyOn(LockService.prototype, 'onModuleInit');
  const locks = LockModule.forRootAsync({
    imports: [DatabaseModule],
    inject: [Migrations],
    useFactory: () => ({ backend: refusing() }),
  });
  const testing = await Test.createTestingModule({ imports: [DatabaseModule, locks] }).compile();
  await expectedLineOf(testing.createNestApplication({ logger: false }));
  expect([log.error, ownHook.mock.calls.length]).toEqual([[REFUSAL], 0]);
});

class Mails {
  @JobHandler('mail')
  async send(): Promise<void> {}
}

class Reports {
  @Cron('0 3 1 1 *')
  @OncePerTick()
  @LeaderOnly()
  async build(): Promise<void> {}
}

test.each<[string, LockModuleOptions, ModuleMetadata]>([
  [
    'a feature that the backend does not support',
    { backend: changed(memory(), { link: () => undefined as never }) },
    { imports: [QueueModule.forRoot()] },
  ],
  ['a job that needs records', { records: false }, { providers: [Mails] }],
  ['a wrong order of decorators', {}, { providers: [Reports] }],
])('%s is logged too', async (_, options, metadata) => {
  expect([await expectedLineOf(await create(options, metadata))]).toEqual(log.error);
});

test('a healthy start logs no error', async () => {
  await closeLater(await create({}, { imports: [QueueModule.forRoot()], providers: [Mails] })).init();
  expect(log.error).toEqual([]);
});

test('a start without the server logs no error', async () => {
  const backend = failing(new BackendError('connect ECONNREFUSED', 'unknown'));
  const app = await create({ backend, startWithoutServer: true }, { imports: [QueueModule.forRoot()] });
  await closeLater(app).init();
  expect(log.error).toEqual([]);
});

test('a start that a shutdown cancels logs no error', async () => {
  const clock = new ManualClock();
  const app = await create({ backend: faulty(memory(), () => 'hang'), clock });
  const line = expectedLineOf(app);
  await clock.settle();
  await app.get(LockService).stop();
  expect([await line, log.error]).toEqual([expect.stringContaining('shut down'), []]);
});

test('a script that starts a service itself gets the error without a log line', async () => {
  await expect(new LockService(refusing()).start()).rejects.toThrow('invalid password');
  expect(log.error).toEqual([]);
});
