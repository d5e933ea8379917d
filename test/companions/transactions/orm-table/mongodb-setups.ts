import { Injectable } from '@nestjs/common';
import type { ClientSession, Db } from 'mongodb';
import type { Connection } from 'mongoose';
import { load, type Client, type ManualTx, type Setup, type Tx } from './client.js';
import { mongoTx, url } from './database.js';

function begin(session: ClientSession, txOf: (session: ClientSession) => Tx): ManualTx {
  session.startTransaction();
  return {
    ...txOf(session),
    commit: () => session.commitTransaction().finally(() => session.endSession()),
    rollback: () => session.abortTransaction().finally(() => session.endSession()),
  };
}

/** A wrapper service that keeps only the database. */
export async function mongodb(name: string): Promise<Setup> {
  const { MongoClient } = await load<typeof import('mongodb')>(name);
  const connected = await MongoClient.connect(url);
  @Injectable()
  class DatabaseService {
    readonly db: Db = connected.db();
  }
  const txOf = (session: ClientSession): Tx => mongoTx(connected.db().collection('stock'), session);
  return {
    module: { providers: [DatabaseService] },
    client: () => ({
      transaction: (work) =>
        connected.withSession((session) => session.withTransaction(() => work(txOf(session)))),
      begin: async () => begin(connected.startSession(), txOf),
    }),
  };
}

export function mongooseTx(connection: Connection, session: unknown): Tx {
  return mongoTx(connection.collection('stock'), session as ClientSession);
}

function mongooseClient(connection: Connection): Client {
  const txOf = (session: unknown): Tx => mongooseTx(connection, session);
  return {
    transaction: (work) => connection.transaction((session) => work(txOf(session))),
    begin: async () => begin(connection.getClient().startSession(), txOf),
  };
}

export async function nestjsMongoose(): Promise<Setup> {
  const { MongooseModule, getConnectionToken } = await import('@nestjs/mongoose');
  return {
    module: { imports: [MongooseModule.forRoot(url)] },
    client: (app) => mongooseClient(app.get(getConnectionToken())),
  };
}

/** The provider of Nest's recipe, whose value is Mongoose itself. */
export async function mongoose(name: string): Promise<Setup> {
  const { default: library } = await load<{ default: typeof import('mongoose') }>(name);
  return {
    module: { providers: [{ provide: 'db', useFactory: () => library.connect(url) }] },
    client: () => mongooseClient(library.connection),
  };
}
