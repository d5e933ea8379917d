const { relative } = require('node:path');
const { default: Sequencer } = require('@jest/test-sequencer');

/**
 * Runs exactly the entries of INTERLOCK_FILES, in that order, if it is set: lines of a project's name and a file. Jest's
 * own arguments cannot select different files for each project, so each would need a run of its own.
 */
module.exports = class extends Sequencer {
  /**
   * @override
   * @param {import('@jest/test-result').Test[]} tests
   */
  async sort(tests) {
    const entries = process.env['INTERLOCK_FILES']?.split('\n');
    if (!entries) return super.sort(tests);
    // A test may start Jest itself.
    delete process.env['INTERLOCK_FILES'];
    const byEntry = new Map(
      tests.map((test) => {
        const { displayName, rootDir } = test.context.config;
        return [`${displayName?.name} ${relative(rootDir, test.path)}`, test];
      }),
    );
    return entries.map((entry) => {
      const test = byEntry.get(entry);
      if (!test) throw new Error(`Jest did not find ${entry}.`);
      return test;
    });
  }
};
