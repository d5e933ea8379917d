/** A blocked event loop must not make a healthy server look unreachable, in any step of connecting to it. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { IS_SAMPLED } from '../../../support/variants.js';
import { SINGLE_SERVERS } from './single-servers.js';

/** Longer than the timeouts of a request and of a connection attempt. */
const STALL_MS = 6_500;
/** The services per server. Each starts a moment later than the previous one. */
const STEPS = 8;
const SERVERS = SINGLE_SERVERS.filter(({ name }) => !IS_SAMPLED || /Redis|PostgreSQL|MariaDB/.test(name));

const started: AsyncDisposable[] = [];

Logger.overrideLogger(false);
afterAll(() => Promise.all(started.map(async (server) => server[Symbol.asyncDispose]())));

/** Returns the errors that the service has reported until its first lock. */
async function errorsOfStartup(backend: LockBackend): Promise<string[]> {
  const errors: string[] = [];
  const locks = new LockService(backend, { prefix: 'interlock', startTimeout: '1m' });
  locks.events$.subscribe((event) => event.type === 'backend-error' && errors.push(event.error.message));
  try {
    await locks.start();
    await locks.using('key', { wait: '1m' }, () => undefined);
  } finally {
    await locks.stop();
  }
  return errors;
}

it('a stall during startup causes no failed attempt and no warning', async () => {
  const backends: (() => LockBackend)[] = [];
  for (const { start, backend } of SERVERS) {
    const server = await start();
    started.push(server);
    backends.push(() => backend(server.url));
  }
  // Loads the drivers and creates the tables. Its warnings, such as those about a server's settings, are expected.
  const usual = new Set((await Promise.all(backends.map((create) => errorsOfStartup(create())))).flat());

  const startups: Promise<string[]>[] = [];
  for (let step = 0; step < STEPS; step++) {
    await (step < STEPS / 2 ? sleep(5) : setImmediate());
    startups.push(...backends.map((create) => errorsOfStartup(create())));
  }
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STALL_MS);
  const errors = new Set((await Promise.all(startups)).flat());
  expect([...errors].filter((message) => !usual.has(message))).toEqual([]);
}, 120_000);
