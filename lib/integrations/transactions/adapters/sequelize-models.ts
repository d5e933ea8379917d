/** Recognizes the transaction of `findOrCreate`, the only one that Sequelize begins and ends by itself. */
import { onSettled } from '../../../common/async/on-settled.js';
import { classOf, fieldOf, isObject } from '../../../common/reflection.js';
import { confine } from '../../../core/context/scope-storage.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import type { SqlTransaction } from '../sql/sql-transaction.js';
import type { Method } from '../transaction-library.js';

interface FindOrCreateCall {
  transaction?: SqlTransaction;
}

/** The `findOrCreate` calls on the stack. */
const calls: FindOrCreateCall[] = [];

/** Wraps each class from the model upwards, because sequelize-typescript keeps a reference to the original method. */
export function trackModel(model: unknown): void {
  for (let type = model; isObject(type); type = classOf(type))
    if (fieldOf(type, 'findOrCreate')) PATCHES.sequelize.wrap(type, 'findOrCreate', trackFindOrCreate);
}

/** Wraps `runHooks`, through which Sequelize announces each new model. */
export function trackNewModels(original: Method): Method {
  return function (...args) {
    if (args[0] === 'afterDefine') trackModel(args[1]);
    return original.apply(this, args);
  };
}

/** The caller of `transaction(options)` if that is `findOrCreate`, which passes its own options before it awaits. */
export function callingFindOrCreate(options: unknown): FindOrCreateCall | undefined {
  return fieldOf(options, 'where') === undefined ? undefined : calls.at(-1);
}

/** The method sends a COMMIT even after a failure, so only its own result shows what the application has seen. */
function trackFindOrCreate(original: Method): Method {
  return function (...args) {
    const call: FindOrCreateCall = {};
    calls.push(call);
    try {
      return onSettled(
        () => confine(() => original.apply(this, args)),
        (failure) => call.transaction?.end(failure),
      );
    } finally {
      calls.pop();
    }
  };
}
