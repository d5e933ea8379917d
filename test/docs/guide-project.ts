import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { entries } from '../../scripts/build/entries.mjs';
import { compile } from '../../scripts/ts-hooks.mjs';
import type { CompiledLibrary } from '../support/processes/compiled-library.js';
import { blocksOf, root, textOf } from './pages.js';
import { generatePrismaClient } from './prisma-client.js';

/** A running program of the project. */
export interface Program {
  /** Its standard output and error so far. */
  readonly output: () => string;
  readonly exitCode: Promise<number | null>;
  readonly hasExited: () => boolean;
  kill(signal: NodeJS.Signals): void;
}

/** A user's project, into which the blocks that start with a comment such as `// src/main.ts` are pasted. */
export class GuideProject {
  private readonly folder: string;
  private readonly programs: Program[] = [];
  /** The pasted code by path. */
  readonly files = new Map<string, string>();

  constructor(pages: readonly string[]) {
    // from there, imports resolve to the companions' packages as well
    const parent = join(root, 'test/companions/.tmp');
    mkdirSync(parent, { recursive: true });
    this.folder = mkdtempSync(join(parent, 'guides-'));
    mkdirSync(join(this.folder, 'src'));
    for (const code of pages.flatMap((page) => blocksOf(textOf(page), 'ts'))) {
      const path = /^\/\/ (src\/\S+)\n/.exec(code)?.[1];
      if (path !== undefined) this.write(path, code);
    }
  }

  write(path: string, text: string): void {
    if (this.files.has(path)) throw new Error(`Two guides name the file ${path}.`);
    this.files.set(path, text);
    mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    writeFileSync(join(this.folder, path), text);
  }

  /** Makes the library available under its package name. */
  install(library: CompiledLibrary): void {
    const folder = dirname(library.pathOf('lib'));
    const exports = Object.fromEntries(
      Object.entries(entries).map(([name, source]) => [
        name === 'index' ? '.' : `./${name}`,
        `./lib/${source}.js`,
      ]),
    );
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ type: 'module', exports }));
    mkdirSync(join(this.folder, 'node_modules'));
    symlinkSync(folder, join(this.folder, 'node_modules/nestjs-interlock'));
  }

  /** Generates the Prisma client, and compiles `src`, except for its tests, into `dist`. */
  async build(): Promise<void> {
    await generatePrismaClient(this.folder);
    const paths = readdirSync(join(this.folder, 'src'), { recursive: true, encoding: 'utf8' });
    for (const path of paths.filter((name) => /(?<!\.spec)\.ts$/.test(name))) {
      const source = join(this.folder, 'src', path);
      const target = join(this.folder, 'dist', path.replace(/ts$/, 'js'));
      mkdirSync(dirname(target), { recursive: true });
      writeFileSync(target, compile(pathToFileURL(source).href, readFileSync(source, 'utf8')));
    }
  }

  /** Starts Node.js in the project. */
  start(args: readonly string[], env: Record<string, string>): Program {
    const child = spawn(process.execPath, args, { cwd: this.folder, env: { ...process.env, ...env } });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => (output += String(chunk)));
    const program: Program = {
      output: () => output,
      exitCode: once(child, 'close').then(() => child.exitCode),
      hasExited: () => child.exitCode !== null || child.signalCode !== null,
      kill: (signal) => child.kill(signal),
    };
    this.programs.push(program);
    return program;
  }

  async remove(): Promise<void> {
    for (const program of this.programs) program.kill('SIGKILL');
    await Promise.all(this.programs.map(({ exitCode }) => exitCode));
    rmSync(this.folder, { recursive: true, force: true });
  }
}
