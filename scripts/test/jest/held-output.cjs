const MAX_CHUNKS = 500;

/**
 * Holds back Nest's log and the process warnings of a test file, because many tests provoke errors on purpose. Calls of
 * `console` are not affected.
 */
module.exports = class HeldOutput {
  /** @type {(string | Uint8Array)[]} */
  #chunks = [];

  /** @param {NodeJS.Process} sandbox the copy of `process` that Jest gives the file */
  constructor(sandbox) {
    /** @param {string | Uint8Array} chunk @param {...unknown} rest */
    const write = (chunk, ...rest) => {
      if (this.#chunks.push(chunk) > MAX_CHUNKS) this.#chunks.shift();
      const callback = rest.at(-1);
      if (typeof callback === 'function') process.nextTick(callback);
      return true;
    };
    for (const name of /** @type {const} */ (['stdout', 'stderr']))
      Object.defineProperty(sandbox, name, { value: Object.assign(Object.create(process[name]), { write }) });
    sandbox.emitWarning = (warning) => void write(`Warning: ${String(warning)}\n`);
  }

  discard() {
    this.#chunks = [];
  }

  /** @param {string} title */
  print(title) {
    if (this.#chunks.length > 0) process.stderr.write(`\nOutput of ${title}:\n`);
    for (const chunk of this.#chunks.splice(0)) process.stderr.write(chunk);
  }
};
