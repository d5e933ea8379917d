/**
 * Runs the table on one server. Each message from the parent is a `Row`, and is answered with its `Cell`s. A row gets its
 * own application, with the default settings.
 */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Injectable, Post, type INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { mongodb } from '../../../../lib/backends/mongodb/index.js';
import { mysql } from '../../../../lib/backends/mysql/index.js';
import { postgres } from '../../../../lib/backends/postgres/index.js';
import { currentTransaction } from '../../../../lib/core/boundaries/transaction-tracking.js';
import { Locked, LockModule, LockService } from '../../../../lib/index.js';
import { QueueModule, QueueService } from '../../../../lib/queues/index.js';
import { startObserve } from '../../observe-collector.js';
import type { Client } from './client.js';
import { recreateSchema, kind, mongoAdmin, takeCount, url } from './database.js';
import { SETUPS, type SetupName } from './setups.js';
import { SHAPES, type ShapeName, type Tools } from './shapes.js';

export interface Row {
  readonly setup: SetupName;
  /** Whether `@nestjs/observe` instruments the application. */
  readonly isObserved: boolean;
  readonly shapes: readonly (readonly [name: ShapeName, callers: number])[];
}

export interface Cell {
  readonly count: number;
  readonly pushed: number;
  /** One for each increment, sorted. */
  readonly outcomes: string[];
  readonly errors: string[];
  readonly warnings: string[];
  /** Whether the key was free as soon as the callers had finished, and whether it became free at all. */
  readonly key: 'free' | 'freed later' | 'held';
}

type Body = () => PromiseLike<unknown>;

const HANG_MS = 60_000;

const warnings: string[] = [];
let handle: Body;

@Injectable()
class Stock {
  [method: string]: (body: Body) => Promise<void>;
}

// A call site warns only once, so each shape has its own method.
for (const name of Object.keys(SHAPES)) {
  const descriptor = { value: async (body: Body) => void (await body()), configurable: true, writable: true };
  const locked = Locked('stock', { wait: '30s' });
  Object.defineProperty(Stock.prototype, name, locked(Stock.prototype, name, descriptor) ?? descriptor);
}

@Controller()
class Api {
  constructor(readonly stock: Stock) {}

  @Post()
  async run(): Promise<void> {
    await handle();
  }
}

async function runCell(
  app: INestApplication,
  client: Client,
  name: ShapeName,
  callers: number,
): Promise<Cell> {
  const outcomes: string[] = [];
  const errors: string[] = [];
  const queues = kind === 'mongodb' ? undefined : app.get(QueueService);
  const locked: Tools['locked'] = (body) => app.get(Stock)[name]!(body);
  const tools: Tools = {
    ...(client as Required<Client>),
    locks: app.get(LockService),
    locked,
    add: (tx) =>
      locked(() => {
        currentTransaction()?.onOutcome((outcome) => void outcomes.push(outcome));
        return tx.increment();
      }),
    push: () => queues!.push('mail', 'sent', { transaction: true }),
    async untilWarned() {
      while (warnings.length === 0) await sleep(10);
    },
    failNext: (command, times, failure) =>
      mongoAdmin!.db('admin').command({
        configureFailPoint: 'failCommand',
        mode: { times },
        data: {
          failCommands: [command],
          ...(command === 'update' && { namespace: 'app.stock' }),
          ...failure,
        },
      }),
  };
  handle = async () => SHAPES[name](tools).then(undefined, (error: unknown) => errors.push(String(error)));
  const address = await app.getUrl();
  const call = name.endsWith('outside a request') ? handle : () => fetch(address, { method: 'POST' });
  const finished = Promise.all(Array.from({ length: callers }, call));
  if (!(await Promise.race([finished, sleep(HANG_MS, undefined, { ref: false })])))
    throw new Error(`"${name}" hangs, after ${JSON.stringify({ outcomes, errors, warnings })}`);

  const key = await stateOfKey(app.get(LockService));
  const messages = name.includes('push') ? ((await queues?.takeMany('mail', { max: 100 })) ?? []) : [];
  await Promise.all(messages.map((message) => message.ack()));
  const count = await takeCount();
  return {
    count,
    pushed: messages.length,
    outcomes: outcomes.sort(),
    errors,
    warnings: warnings.splice(0),
    key,
  };
}

async function stateOfKey(locks: LockService): Promise<Cell['key']> {
  if (!(await locks.inspect('stock'))?.holders.length) return 'free';
  return locks.using<Cell['key']>('stock', { wait: '30s' }, () => 'freed later').catch(() => 'held' as const);
}

async function runRow({ setup, isObserved, shapes }: Row): Promise<Record<string, Cell>> {
  const { module, client: clientOf } = await SETUPS[setup]();
  const backend =
    kind === 'postgres' ? postgres(url, { schema: 'locks' }) : kind === 'mysql' ? mysql(url) : mongodb(url);
  const observe = isObserved ? await startObserve() : undefined;
  const root = {
    module: class Shop {},
    imports: [
      LockModule.forRoot({ backend, prefix: 'shop' }),
      ...(kind === 'mongodb' ? [] : [QueueModule.forRoot()]),
      ...(observe ? [observe.module] : []),
      ...(module.imports ?? []),
    ],
    controllers: [Api],
    providers: [Stock, ...(module.providers ?? [])],
  };
  const record = (line: unknown): void => void warnings.push(String(line));
  const logger = { log: () => undefined, warn: record, error: record };
  const app = await NestFactory.create(root, {
    logger,
    abortOnError: false,
    forceCloseConnections: true,
    ...(observe && { instrument: observe.instrument }),
  });
  await app.listen(0, '127.0.0.1');
  const client = await clientOf(app);
  // those about the test server's settings
  warnings.length = 0;
  const cells: Record<string, Cell> = {};
  for (const [name, callers] of shapes) cells[name] = await runCell(app, client, name, callers);
  // A pool with a forgotten transaction would never close.
  await app.get(LockService).stop();
  return cells;
}

const schema = recreateSchema();
process.on(
  'message',
  (row: Row) => void schema.then(() => runRow(row)).then((cells) => process.send?.(cells)),
);
process.on('disconnect', () => process.exit());
