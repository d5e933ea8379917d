const asyncHooks = require('node:async_hooks');
const { runInContext } = require('node:vm');
const { TestEnvironment } = require('jest-environment-node');
const HeldOutput = require('./held-output.cjs');

const { AsyncLocalStorage } = asyncHooks;

/**
 * In a VM context, each read of a global property calls into Node.js. Constants of the same names avoid that cost, so
 * list only globals that no test replaces.
 */
const DECLARE_BUILT_INS = `const { Array, BigInt, Boolean, Error, Function, JSON, Map, Math, Number, Object, Promise,
  Proxy, Reflect, RegExp, Set, String, Symbol, WeakMap, WeakSet } = globalThis;`;

/**
 * Replaces the export, which Node.js 24 defines as a getter that cannot be assigned to.
 * @param {typeof AsyncLocalStorage} value
 */
function exportStorageClass(value) {
  Object.defineProperty(asyncHooks, 'AsyncLocalStorage', { value, writable: true });
}

/**
 * Disables the AsyncLocalStorage instances of a test file when it ends. Each file loads Jest and the library anew, and
 * before Node.js 24 every instance that was ever used slows down each promise of the worker: 200 of them, 25-fold.
 *
 * Also prints the log of failed tests only, unless the run is verbose, as that of a single file is.
 */
module.exports = class extends TestEnvironment {
  /** @type {import('node:async_hooks').AsyncLocalStorage<unknown>[]} */
  #storages = [];
  #output;

  /** @param {ConstructorParameters<typeof TestEnvironment>} args */
  constructor(...args) {
    super(...args);
    this.#output = args[0].globalConfig.verbose ? undefined : new HeldOutput(this.global.process);
  }

  /** @param {import('jest-circus').Event} event */
  handleTestEvent(event) {
    if (event.name === 'hook_failure') this.#output?.print(`a failed ${event.hook.type}`);
    if (event.name !== 'test_done') return;
    if (event.test.errors.length > 0) this.#output?.print(`"${event.test.name}"`);
    else this.#output?.discard();
  }

  /** @override */
  async setup() {
    await super.setup();
    if (this.context) runInContext(DECLARE_BUILT_INS, this.context);
    const storages = this.#storages;
    const tracked = new Proxy(AsyncLocalStorage, {
      construct(target, args, newTarget) {
        const storage = Reflect.construct(target, args, newTarget);
        storages.push(storage);
        return storage;
      },
    });
    exportStorageClass(tracked);
  }

  /** @override */
  async teardown() {
    exportStorageClass(AsyncLocalStorage);
    for (const storage of this.#storages) storage.disable();
    // The library would reuse these in the next file, whose environment would not disable them.
    for (const key of Object.getOwnPropertySymbols(AsyncLocalStorage))
      if (key.description?.startsWith('nestjs-interlock.')) Reflect.deleteProperty(AsyncLocalStorage, key);
    await super.teardown();
  }
};
