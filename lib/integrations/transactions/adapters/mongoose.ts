/** Tracks Mongoose, whose transactions are those of its own copy of the MongoDB driver. */
import { classOf, fieldOf } from '../../../common/reflection.js';
import { hasRealMethods, type TransactionLibrary } from '../transaction-library.js';
import { mongodb } from './mongodb.js';

interface Mongoose {
  readonly mongo?: { readonly MongoClient?: { readonly prototype: object } };
}

export const mongoose: TransactionLibrary = {
  name: 'Mongoose',
  signature: { method: 'deleteModel' },
  hasManualForm: true,
  track({ prototype, instance }) {
    // a connection, or Mongoose itself
    if (!hasRealMethods(prototype, 'startSession', 'model', 'deleteModel', 'plugin')) return undefined;
    const { mongo } = (fieldOf(instance, 'base') ?? instance ?? {}) as Mongoose;
    return mongodb.track({ prototype: mongo?.MongoClient?.prototype, instance: undefined });
  },
  files: /\/mongoose[^/]*\/lib\/index\.js$/,
  trackExports: (exports) => mongoose.track({ prototype: classOf(exports), instance: exports }),
};
