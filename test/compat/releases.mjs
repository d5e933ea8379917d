/**
 * A released commit whose data the working tree must open.
 * @typedef {object} Release
 * @property {string} version
 * @property {string} commit
 * @property {string} [project] the tsconfig that compiles its library to ES modules
 * @property {string} [generator] its script that writes source files before compilation
 */

const generator = 'scripts/build/embed-scripts.mjs';

/** The previous release, which must also run beside the working tree. @type {Release} */
export const NEWEST = { version: '0.13', commit: 'dbd1dacc3f74638ad0f59932e87c2662c4432d90', generator };

/**
 * Oldest first. Keep a release if it stores something that its successor stores differently.
 * @type {readonly Release[]}
 */
export const RELEASES = [
  { version: '0.1a', commit: '6381548de1df8ca5763020f8b0561704ef21a7b3', project: 'tsconfig.esm.json' },
  { version: '0.1b', commit: 'ae6d43f1f3bd21bd73b337949400d886ced9858a' },
  { version: '0.1c', commit: '46d6ce0fa24157f3b5be6e58246ff5f14e3df730', generator: 'scripts/embed-lua.mjs' },
  {
    version: '0.2',
    commit: 'e4ddc57d2234524647ac9325009d231d085d721a',
    generator: 'scripts/embed-scripts.mjs',
  },
  { version: '0.3', commit: '2652ebb2875757581f6cfd13485b30c6ce99a42d', generator },
  { version: '0.4', commit: '462b48edb4d61db62e5cd098c33b8e600597de78', generator },
  NEWEST,
];
