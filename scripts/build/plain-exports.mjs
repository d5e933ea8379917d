/** The bundler gives each export of a shared CommonJS file a getter, which would run on every call across files. */

const GETTER =
  /^Object\.defineProperty\(exports, ["']([\w$]+)["'], \{\s+enumerable: true,\s+get: function ?\(\) \{\s+return ([\w$]+);\s+\}\s+\}\);$/gm;

/**
 * Replaces those getters with assignments. They stand at the end of the file, and the linter forbids exporting a
 * variable that could change later.
 * @type {import('rolldown').Plugin}
 */
export const plainExports = {
  name: 'plain-exports',
  generateBundle({ format }, files) {
    if (format !== 'cjs') return;
    for (const file of Object.values(files))
      if (file.type === 'chunk' && !file.isEntry) file.code = file.code.replace(GETTER, 'exports.$1 = $2;');
  },
};
