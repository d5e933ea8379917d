/** Recognizes the transaction of `findOrCreate`, the only one that Sequelize begins and ends by itself. */
import { classOf, fieldOf, isObject } from '../../../common/reflection.js';
import { confine } from '../../../core/context/scope-storage.js';
import { patchMethod } from '../../patch-method.js';
import type { Method } from '../transaction-library.js';

/** The number of `findOrCreate` calls on the stack. */
let depth = 0;

/** Wraps each class from the model upwards, because sequelize-typescript keeps a reference to the original method. */
export function trackModel(model: unknown): void {
  for (let type = model; isObject(type); type = classOf(type))
    if (fieldOf(type, 'findOrCreate')) patchMethod(type, 'findOrCreate', trackFindOrCreate);
}

/** Wraps `runHooks`, through which Sequelize announces each new model. */
export function trackNewModels(original: Method): Method {
  return function (...args) {
    if (args[0] === 'afterDefine') trackModel(args[1]);
    return original.apply(this, args);
  };
}

/** Whether the caller of `transaction(options)` is `findOrCreate`, which passes its own options before it awaits. */
export function isCalledByFindOrCreate(options: unknown): boolean {
  return depth > 0 && fieldOf(options, 'where') !== undefined;
}

function trackFindOrCreate(original: Method): Method {
  return function (...args) {
    depth++;
    try {
      return confine(() => original.apply(this, args));
    } finally {
      depth--;
    }
  };
}
