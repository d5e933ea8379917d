/**
 * Starts an application among the usual libraries, and prints the members of their classes that have changed, as
 * `package member`. The arguments are the `trackTransactions` of each lock service.
 */
import 'reflect-metadata';
import { createRequire } from 'node:module';
import { NestFactory } from '@nestjs/core';
import type * as Drizzle from 'drizzle-orm/sqlite-proxy';
import { isObject } from '../../../lib/common/reflection.js';
import { LockModule, LockService, trackTransaction, trackTransactionsOf } from '../../../lib/index.js';

const LIBRARIES = [
  'typeorm',
  'knex',
  'kysely',
  'sequelize',
  'mongoose',
  'pg',
  'mysql2',
  'drizzle-orm/node-postgres',
  'bullmq',
  'rxjs',
];

const require = createRequire(import.meta.url);
for (const name of LIBRARIES) require(name);
const { drizzle } = require('drizzle-orm/sqlite-proxy') as typeof Drizzle;

/** The exported classes of all loaded files, and their prototypes, with the name of their package. */
function loadedClasses(): Map<object, string> {
  const classes = new Map<object, string>();
  for (const [path, module] of Object.entries(require.cache)) {
    const [, owner = path] = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path) ?? [];
    const exports = Object(module?.exports) as object;
    const values = Object.values(Object.getOwnPropertyDescriptors(exports)).map(exportOf);
    for (const type of [exports, ...values].filter((value) => typeof value === 'function'))
      for (const object of [type, Reflect.get(type, 'prototype')].filter(isObject))
        if (!classes.has(object)) classes.set(object, owner);
  }
  return classes;
}

function exportOf(descriptor: PropertyDescriptor): unknown {
  try {
    return descriptor.value ?? descriptor.get?.();
  } catch {
    // the export of an optional dependency
    return undefined;
  }
}

function methodsOf(object: object): Map<string, unknown> {
  const members = Reflect.ownKeys(object).map((key): [string, unknown] => [
    String(key),
    Reflect.getOwnPropertyDescriptor(object, key)?.value,
  ]);
  return new Map(members.filter(([, value]) => typeof value === 'function'));
}

const snapshot = [...loadedClasses()].map(([object, owner]) => ({
  object,
  owner,
  before: methodsOf(object),
}));

let isHeldAtCommit = false;
const db = drizzle(async (statement) => {
  if (statement === 'commit') isHeldAtCommit = (await locks.inspect('stock')) !== null;
  return { rows: [] };
});
const imports = process.argv.slice(2).map((value, index) =>
  LockModule.forRoot({
    trackTransactions: value === 'true',
    ...(index > 0 && { name: `other${index}` }),
  }),
);
const root = { module: class App {}, imports, providers: [{ provide: 'db', useValue: db }] };
const app = await NestFactory.createApplicationContext(root, { logger: false });
const locks = app.get(LockService);

const changed = snapshot.flatMap(({ object, owner, before }) =>
  [...methodsOf(object)]
    .filter(([name, method]) => before.get(name) !== method)
    .map(([name]) => `${owner} ${name}`),
);

const sell = (): Promise<void> => locks.using('stock', () => undefined);
const keepsLock = (transaction: Promise<void>): Promise<boolean> => transaction.then(() => isHeldAtCommit);
const kept = {
  found: await keepsLock(db.transaction(sell)),
  trackTransaction: await keepsLock(
    trackTransaction({ connection: db, transaction: (run) => db.transaction(run) }, sell),
  ),
  trackTransactionsOf: await keepsLock(trackTransactionsOf(db).transaction(sell)),
};
await app.close();
console.log(JSON.stringify({ changed: [...new Set(changed)], kept }));
