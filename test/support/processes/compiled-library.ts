import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compile } from '../../../scripts/ts-hooks.mjs';
import { patched } from '../../faults/patching-hooks.mjs';
import type { Patch } from '../../faults/patching.js';

const root = join(import.meta.dirname, '../../..');
const COMPANION_PACKAGES = 'test/companions/node_modules';

/**
 * The library precompiled to JavaScript for child processes. Compiling at each start, with all of Nest passing through
 * the loader hooks, would dominate their startup time.
 */
export class CompiledLibrary implements AsyncDisposable {
  private readonly known = new Set<string>();

  private constructor(
    private readonly folder: string,
    private readonly patches: readonly Patch[],
  ) {}

  /** @param programs entry points to compile too, as repository paths without extension */
  static make(...programs: string[]): Promise<CompiledLibrary> {
    return CompiledLibrary.withPatches([], ...programs);
  }

  /** @param patches mutations to apply to the library */
  static async withPatches(patches: readonly Patch[], ...programs: string[]): Promise<CompiledLibrary> {
    // inside the repository, where it finds its packages
    await mkdir(join(root, '.tmp'), { recursive: true });
    const library = new CompiledLibrary(await mkdtemp(join(root, '.tmp', 'library-')), patches);
    const files = await readdir(join(root, 'lib'), { recursive: true, encoding: 'utf8' });
    // the console page runs in a browser, and has its own build
    const sources = files
      .filter((file) => /(?<!\.spec)\.ts$/.test(file) && !file.startsWith(join('console', 'page', '/')))
      .map((file) => join('lib', file));
    await library.compileAll([...sources.map((file) => file.replace(/\.ts$/, '')), ...programs]);
    if (programs.some((program) => program.startsWith('test/companions/')))
      await symlink(join(root, COMPANION_PACKAGES), join(library.folder, COMPANION_PACKAGES));
    return library;
  }

  /** @param file a repository path without extension */
  pathOf(file: string): string {
    return join(this.folder, `${file}.js`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.folder, { recursive: true, force: true });
  }

  private async compileAll(files: readonly string[]): Promise<void> {
    const fresh = files.filter((file) => !this.known.has(file));
    for (const file of fresh) this.known.add(file);
    await Promise.all(fresh.map((file) => this.compile(file)));
  }

  /** Compiles a file and its relative imports. */
  private async compile(file: string): Promise<void> {
    const source = join(root, `${file}.ts`);
    const target = this.pathOf(file);
    const text = patched(source, await readFile(source, 'utf8'), this.patches);
    const code = compile(pathToFileURL(source).href, text);
    await mkdir(dirname(target), { recursive: true });
    await writeFile(target, code);
    const imports = [...code.matchAll(/\b(?:from |import |import\()['"](\.[^'"]+)\.js['"]/g)];
    await this.compileAll(imports.map(([, name = '']) => join(dirname(file), name)));
  }
}
