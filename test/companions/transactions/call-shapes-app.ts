/** Increments a counter in many call shapes. The URL's fragment names the library. */
import 'reflect-metadata';
import { AsyncResource } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Injectable, Logger, Param, Post } from '@nestjs/common';
import { CqrsModule, EventBus, EventsHandler, CommandHandler, ofType, Saga } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { map, type Observable } from 'rxjs';
import { detached, Locked, LockService } from '../../../lib/index.js';
import { serveReplica, serverUrl } from '../replica.js';
import { libraries, type ManualTransaction, type Query } from '../strict-libraries.js';

const [url = '', name = ''] = serverUrl.split('#');
const library = await libraries[name]?.(url);
if (!library) throw new Error(`unknown library ${name}`);
const { transactional: Transactional, query, manual } = library;

const CALLERS = 6;
const warnings: string[] = [];
const errors: string[] = [];
let listening = 0;

async function incrementOn(run: Query): Promise<void> {
  const [row] = await run('SELECT n FROM stock');
  await run(`UPDATE stock SET n = ${(row?.n ?? NaN) + 1}`);
}

const increment = (): Promise<void> => incrementOn(query);

/** Begins before its first await, which also puts the rest of its caller inside the transaction. */
async function inManualTransaction(work: (transaction: ManualTransaction) => Promise<void>): Promise<void> {
  const transaction = manual();
  await transaction.begin();
  try {
    await work(transaction);
    await sleep(5);
    await transaction.commit();
  } catch (error) {
    await transaction.rollback();
    throw error;
  } finally {
    await transaction.release();
  }
}

/** Counts a listener as finished, also if it fails. */
async function listen(work: Promise<void>): Promise<void> {
  await work.catch((error: unknown) => errors.push(String(error)));
  listening--;
}

class Added {}
class AddedForSaga {}
class Add {}

@Injectable()
class Stock {
  constructor(
    private readonly events: EventEmitter2,
    private readonly bus: EventBus,
    private readonly locks: LockService,
  ) {}

  @Locked('stock')
  @Transactional()
  async lockAbove(): Promise<void> {
    await increment();
  }

  @Transactional()
  @Locked('stock')
  async lockBelow(): Promise<void> {
    await increment();
  }

  @Locked('stock')
  async add(): Promise<void> {
    await increment();
  }

  @Transactional()
  async caller(): Promise<void> {
    await this.add();
    await sleep(5);
  }

  @Transactional()
  async using(): Promise<void> {
    await this.locks.using('stock', increment);
  }

  @Transactional()
  async twoCalls(): Promise<void> {
    await this.add();
    await this.lockAbove();
  }

  @Transactional()
  async parallel(): Promise<void> {
    await Promise.all([this.add(), this.add(), this.add()]);
  }

  @Locked('stock')
  async parallelTransactions(): Promise<void> {
    await Promise.all([this.caller(), this.caller()]);
  }

  @Transactional()
  async rollback(): Promise<void> {
    await this.add();
    throw new Error('planned');
  }

  @Transactional()
  async failingCommit(): Promise<void> {
    await this.add();
    await query('INSERT INTO deferred VALUES (1), (1)');
  }

  @Locked('stock')
  async addOn({ query: run }: ManualTransaction): Promise<void> {
    await incrementOn(run);
  }

  async manual(): Promise<void> {
    await inManualTransaction((transaction) => this.addOn(transaction));
  }

  async manualAfterAwait(): Promise<void> {
    await sleep(1);
    await this.manual();
  }

  async manualRollback(): Promise<void> {
    await inManualTransaction(async (transaction) => {
      await this.addOn(transaction);
      throw new Error('planned');
    });
  }

  async manualFailingCommit(): Promise<void> {
    await inManualTransaction(async (transaction) => {
      await this.addOn(transaction);
      await transaction.query('INSERT INTO deferred VALUES (1), (1)');
    });
  }

  async manualAbandoned(): Promise<void> {
    const transaction = manual();
    await transaction.begin();
    await this.addOn(transaction);
    await transaction.abandon();
  }

  async manualFailingBegin(): Promise<void> {
    await manual()
      .begin('no such level' as never)
      .catch(() => undefined);
    await this.add();
  }

  /** Locks after another manual transaction has begun and ended in the same context. */
  async manualAfterManual(): Promise<void> {
    await inManualTransaction(async (transaction) => {
      await inManualTransaction(async () => undefined);
      await this.addOn(transaction);
    });
  }

  /** Locks in a context that an unrelated, shorter manual transaction has entered. */
  @Transactional()
  async besideManual(): Promise<void> {
    await Promise.all([inManualTransaction(async () => undefined), this.add()]);
    await sleep(20);
  }

  /** Locks outside a transaction that the library has begun in the same tick. */
  async besideCallback(): Promise<void> {
    await Promise.all([this.slowTransaction(), this.add()]);
  }

  @Transactional()
  async slowTransaction(): Promise<void> {
    await sleep(200);
  }

  async job(): Promise<void> {
    await detached(() => this.caller());
  }

  @Transactional()
  async propagation(
    method: 'nested' | 'requiresNew' | 'supports' | 'mandatory' | 'notSupported',
  ): Promise<void> {
    await this[method]();
    await sleep(5);
  }

  @Transactional('NESTED')
  async nested(): Promise<void> {
    await this.add();
  }

  @Transactional('REQUIRES_NEW')
  async requiresNew(): Promise<void> {
    await this.add();
  }

  @Transactional('SUPPORTS')
  async supports(): Promise<void> {
    await this.add();
  }

  @Transactional('MANDATORY')
  async mandatory(): Promise<void> {
    await this.add();
  }

  @Transactional('NOT_SUPPORTED')
  async notSupported(): Promise<void> {
    await this.add();
  }

  @Transactional('NEVER')
  async never(): Promise<void> {
    await this.add();
  }

  /** Writes on the outer connection, and locks inside a transaction on the inner one. */
  @Transactional()
  async twoConnections(): Promise<void> {
    // MikroORM 6 forgets the outer transaction inside the inner one, so the write is bound to this context.
    await this.onOther(AsyncResource.bind(increment));
    await sleep(5);
  }

  @Transactional('REQUIRED', 'other')
  @Locked('stock')
  async onOther(write: () => Promise<void>): Promise<void> {
    await write();
  }

  @Transactional()
  @Locked('stock')
  async emits(): Promise<void> {
    listening++;
    this.events.emit('added');
    await increment();
  }

  @OnEvent('added')
  onAdded(): Promise<void> {
    return listen(this.listener());
  }

  @Locked('stock')
  async publishes(event: object): Promise<void> {
    listening++;
    this.bus.publish(event);
    await increment();
  }

  @Transactional('REQUIRES_NEW')
  @Locked('stock')
  async listener(): Promise<void> {
    await increment();
  }

  @Locked('stock')
  async awaitsListener(): Promise<void> {
    await this.events.emitAsync('awaited');
  }

  @OnEvent('awaited', { suppressErrors: false })
  @Locked('stock', { wait: 50 })
  async onAwaited(): Promise<void> {}

  @Saga()
  saga = (events: Observable<object>): Observable<Add> =>
    events.pipe(
      ofType(AddedForSaga),
      map(() => new Add()),
    );
}

@EventsHandler(Added)
@CommandHandler(Add)
class Handler {
  constructor(private readonly stock: Stock) {}

  handle(): Promise<void> {
    return listen(this.stock.add());
  }

  execute(): Promise<void> {
    return this.handle();
  }
}

@Controller()
class Api {
  constructor(
    private readonly stock: Stock,
    private readonly locks: LockService,
  ) {}

  @Post(':method/:argument')
  async run(@Param('method') method: keyof Stock, @Param('argument') argument: string): Promise<object> {
    // Shapes share call sites, each of which warns only once.
    const usage = Reflect.get(this.locks, 'usageWarnings') as { logged: { ids: Set<string> } };
    usage.logged.ids.clear();
    const value = { handler: new Added(), saga: new AddedForSaga() }[argument] ?? argument;
    const call = Reflect.get(this.stock, method) as (value: unknown) => Promise<void>;
    await Promise.all(
      Array.from({ length: CALLERS }, () =>
        call.call(this.stock, value).catch((error: unknown) => errors.push(String(error))),
      ),
    );
    const isListening = (): boolean => listening > 0;
    while (isListening()) await sleep(5);
    return { callers: CALLERS, warnings: warnings.splice(0), errors: errors.splice(0) };
  }
}

const { imports = [], providers = [] } = library.module;
await serveReplica({
  imports: [...imports, EventEmitterModule.forRoot(), CqrsModule.forRoot()],
  controllers: [Api],
  providers: [...providers, Stock, Handler],
});
const record = (line: unknown): void => void warnings.push(String(line));
Logger.overrideLogger({ log: () => undefined, warn: record, error: record });
