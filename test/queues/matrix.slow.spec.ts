import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { KINDS } from '../../lib/queues/queue-runtime.js';
import { REDIS_WORLDS } from './worlds.js';
import { specFile } from '../support/spec-file.js';

it.each(KINDS)('the store and service suites run on %s', (kind) => {
  const code = readFileSync(specFile(import.meta.dirname, kind), 'utf8');
  expect(code).toMatch(/^ *describeQueueStore\(/m);
  expect(code).toMatch(/^ *describeQueues\(/m);
});

it('the suites run on every Redis topology', () => {
  expect(REDIS_WORLDS.map(({ where }) => where)).toEqual([
    'a Redis server',
    'the primary that Sentinels name',
    'a Redis cluster',
    'a Redis server, by a client of node-redis',
  ]);
  const code = readFileSync(join(import.meta.dirname, 'redis.slow.spec.ts'), 'utf8');
  expect(code).toMatch(/^describe\.each\(variants\(REDIS_WORLDS\)\)\('/m);
});

it('the suites run on MariaDB, and on MySQL if available', () => {
  const code = readFileSync(join(import.meta.dirname, 'mysql.slow.spec.ts'), 'utf8');
  expect(code).toMatch(/^describe\.each\(MYSQL_FLAVORS\)\('/m);
});
