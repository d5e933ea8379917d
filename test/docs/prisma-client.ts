import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { blocksOf, root, textOf } from './pages.js';

/** Runs `prisma generate` on the schema of the transactions guide, in a project that is set up as by `nest new`. */
export async function generatePrismaClient(project: string): Promise<void> {
  const [schema = ''] = blocksOf(textOf('docs/guides/transactions.md'), 'prisma');
  mkdirSync(join(project, 'prisma'));
  writeFileSync(join(project, 'prisma/schema.prisma'), schema);
  // Prisma derives the module format and the extension of its imports from these two files.
  writeFileSync(join(project, 'package.json'), JSON.stringify({ type: 'module' }));
  writeFileSync(
    join(project, 'tsconfig.json'),
    JSON.stringify({ extends: join(root, 'tsconfig.base.json') }),
  );
  // Naming any program as the schema engine, which `generate` does not use, prevents its download.
  const env = { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath };
  const cli = join(root, 'test/companions/node_modules/prisma/build/index.js');
  await promisify(execFile)(process.execPath, [cli, 'generate'], { cwd: project, env });
}
