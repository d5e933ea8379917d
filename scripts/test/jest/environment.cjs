const { runInContext } = require('node:vm');
const { TestEnvironment } = require('jest-environment-node');
const HeldOutput = require('./held-output.cjs');

/**
 * In a VM context, each read of a global property calls into Node.js. Constants of the same names avoid that cost, so
 * list only globals that no test replaces.
 */
const DECLARE_BUILT_INS = `const { Array, BigInt, Boolean, Error, Function, JSON, Map, Math, Number, Object, Promise,
  Proxy, Reflect, RegExp, Set, String, Symbol, WeakMap, WeakSet } = globalThis;`;

/** Prints the log of failed tests only, unless the run is verbose, as that of a single file is. */
module.exports = class extends TestEnvironment {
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
  }
};
