/** @nestjs-cls/transactional on top of other tracked libraries. */
import type { Provider } from '@nestjs/common';
import {
  ClsPluginTransactional,
  Propagation,
  TransactionHost,
  type TransactionalAdapter,
} from '@nestjs-cls/transactional';
import type { Connection } from 'mongoose';
import { ClsModule } from 'nestjs-cls';
import { load, type Isolation, type Setup, type Tx } from './client.js';
import { isPostgres, kind, url } from './database.js';
import { mongooseTx } from './mongodb-setups.js';
import { connectTypeOrm, typeOrmTx } from './orm-setups.js';
import { prismaOptions, prismaService, prismaTx } from './prisma-setups.js';
import { connectDrizzle, drizzleTx } from './query-builder-setups.js';

type Adapter = TransactionalAdapter<unknown, unknown, Record<string, unknown>>;

interface Stack {
  readonly db: unknown;
  readonly adapter: readonly [packageName: string, className: string, options: object];
  readonly txOf: (tx: never) => Tx;
  readonly optionsOf?: (isolation: Isolation) => object;
}

async function cls({ db, adapter: [name, className, options], txOf, optionsOf }: Stack): Promise<Setup> {
  const library = await load<Record<string, new (options: object) => Adapter>>(
    `@nestjs-cls/transactional-adapter-${name}`,
  );
  const providers: Provider[] = [{ provide: 'db', useValue: db }];
  const imports = [{ module: class Database {}, providers, exports: providers }];
  const plugin = new ClsPluginTransactional({ imports, adapter: new library[className]!(options) });
  return {
    module: { imports: [ClsModule.forRoot({ plugins: [plugin] })] },
    client(app) {
      const host = app.get<TransactionHost<Adapter>>(TransactionHost);
      const current = (): Tx => {
        const tx = txOf(host.tx as never);
        if (kind === 'mongodb') return tx;
        return {
          ...tx,
          savepoint: (work) => host.withTransaction(Propagation.Nested, () => work(current())),
        };
      };
      return {
        transaction: (work, isolation) =>
          host.withTransaction({ ...(isolation && optionsOf?.(isolation)) }, () => work(current())),
      };
    },
  };
}

export function clsPrisma(): Promise<Setup> {
  const options = { prismaInjectionToken: 'db', sqlFlavor: isPostgres ? 'postgresql' : 'mysql' };
  return cls({
    db: new (prismaService())(),
    adapter: ['prisma', 'TransactionalAdapterPrisma', options],
    txOf: prismaTx,
    optionsOf: prismaOptions,
  });
}

export async function clsDrizzle(): Promise<Setup> {
  return cls({
    db: await connectDrizzle('drizzle-orm'),
    adapter: ['drizzle-orm', 'TransactionalAdapterDrizzleOrm', { drizzleInstanceToken: 'db' }],
    txOf: drizzleTx,
    optionsOf: (isolationLevel) => ({ isolationLevel }),
  });
}

export async function clsTypeOrm(): Promise<Setup> {
  return cls({
    db: await connectTypeOrm('typeorm'),
    adapter: ['typeorm', 'TransactionalAdapterTypeOrm', { dataSourceToken: 'db' }],
    txOf: typeOrmTx,
    optionsOf: (isolation) => ({ isolationLevel: isolation.toUpperCase() }),
  });
}

export async function clsMongoose(): Promise<Setup> {
  const { createConnection } = await import('mongoose');
  const db: Connection = await createConnection(url).asPromise();
  return cls({
    db,
    adapter: ['mongoose', 'TransactionalAdapterMongoose', { mongooseConnectionToken: 'db' }],
    txOf: (session) => mongooseTx(db, session),
  });
}
