import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { closeLater } from '../support/apps/http-app.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { RedisServer } from '../support/servers/redis-server.js';

const CHILD = 'test/testing/early-fake-timers-child';

test('concurrent calls and the test clocks work if fake timers were installed before the package loaded', async () => {
  const [server, library] = await Promise.all([RedisServer.start(), CompiledLibrary.make(CHILD)]);
  closeLater({ close: () => server.stop() });
  closeLater({ close: () => library[Symbol.asyncDispose]() });
  const { stdout } = await promisify(execFile)(process.execPath, [library.pathOf(CHILD), server.url]);
  expect(stdout).toBe('redis\nmemory\nclocks\n');
});
