import { MongoClient } from 'mongodb';
import { LockService } from 'nestjs-interlock';
import { CounterService } from 'nestjs-interlock/latches';
import { mongodb } from 'nestjs-interlock/mongodb';
import './count.js';

/** Adds 1 to a counter, and returns the new value. */
export type Increment = (name: string) => Promise<unknown>;

export const counters = {
  async interlock(url: string): Promise<Increment> {
    const service = new CounterService(new LockService(mongodb(url), { prefix: 'interlock' }));
    await service.onModuleInit();
    return (name) => service.add(name);
  },

  async $inc(url: string): Promise<Increment> {
    const client = await MongoClient.connect(url, { writeConcern: { w: 'majority' }, retryWrites: false });
    const collection = client.db().collection<{ _id: string; value: number }>('counters');
    return (_id) =>
      collection.findOneAndUpdate({ _id }, { $inc: { value: 1 } }, { upsert: true, returnDocument: 'after' });
  },
};
