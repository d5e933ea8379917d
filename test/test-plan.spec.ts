import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { root } from '../scripts/run.mjs';
import { TABLE } from '../scripts/test/change-table.mjs';
import { changedPaths, choicesFor, rowsOf } from '../scripts/test/changes.mjs';
import { longestFirst, readCommittedDurations } from '../scripts/test/durations.mjs';
import { partOf } from '../scripts/test/parts.mjs';
import { checksInternals, INTERNALS_TESTS, matcher, prerequisitesOf, tierOf } from '../scripts/test/plan.mjs';

it('finds the servers that a test starts through its support modules', () => {
  expect(prerequisitesOf('test/conformance/redlock.spec.ts')).toEqual(['redis']);
  expect(prerequisitesOf('test/conformance/memory.spec.ts')).toEqual([]);
});

it('leaves out on macOS only the tests that need Linux', () => {
  expect(prerequisitesOf('test/conformance/postgres.spec.ts', 'nest-12', 'darwin')).toEqual(['linux']);
  expect(prerequisitesOf('test/conformance/redlock.spec.ts', 'nest-12', 'darwin')).toEqual(['redis']);
});

it.each([
  ['new.spec.ts', 'quick'],
  ['new.e2e.slow.spec.ts', 'ci'],
  ['new.exhaustive.spec.ts', 'exhaustive'],
])('runs %s in the tier %s', (name, tier) => {
  expect(tierOf('nest-12', `test/new-feature/${name}`)).toBe(tier);
});

const filesIn = (folder: string): string[] =>
  readdirSync(join(root, folder), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules')
    .flatMap((entry) =>
      entry.isDirectory() ? filesIn(`${folder}/${entry.name}`) : `${folder}/${entry.name}`,
    );

const specs = ['lib', 'test']
  .flatMap(filesIn)
  .filter((file) => /^(?!test\/compat\/).*\.spec\.ts$/.test(file));
const quick = specs.filter((file) => tierOf('nest-12', file) === 'quick');

it('knows every suffix in the name of a spec', () => {
  expect(specs.filter((file) => !/^[^.]+(\.e2e)?(\.slow|\.exhaustive)?\.spec\.ts$/.test(file))).toEqual([]);
});

it('needs only one server per backend for npm test', () => {
  expect(new Set(quick.flatMap((file) => prerequisitesOf(file, 'nest-12', 'linux')))).toEqual(
    new Set(['redis', 'postgres', 'mariadb', 'zookeeper', 'etcd', 'mongodb']),
  );
});

it('omits only MongoDB tests from npm test when mongod is missing', () => {
  const omitted = quick.filter((file) => prerequisitesOf(file).includes('mongodb'));
  expect(omitted.filter((file) => !file.includes('mongodb'))).toEqual([]);
});

it('starts files without a recorded duration first, and then the longest', () => {
  const tests = ['short', 'new', 'long'].map((file) => ({ file }));
  expect(longestFirst(tests, { short: 1, long: 60 }).map(({ file }) => file)).toEqual([
    'new',
    'long',
    'short',
  ]);
});

it('refuses npm test on Windows before it installs anything', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'interlock-windows-'));
  try {
    cpSync(join(root, 'scripts'), join(cwd, 'scripts'), { recursive: true });
    writeFileSync(
      join(cwd, 'windows.cjs'),
      "Object.defineProperty(process, 'platform', { value: 'win32' });",
    );
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
      scripts: { test: string };
    };
    const env = { ...process.env, NODE_OPTIONS: '--require ./windows.cjs' };
    const { status, stderr } = spawnSync(scripts.test, { cwd, env, shell: true, encoding: 'utf8' });
    expect(stderr).toContain('Use the dev container');
    expect(stderr).not.toContain('Installing');
    expect(status).toBe(1);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
});

describe('the parts of the servers step', () => {
  const WORKERS = 4;
  const tests = ['nest-10', 'nest-11', 'nest-12']
    .flatMap((project) => specs.map((file) => ({ project, file })))
    .filter(({ project, file }) => tierOf(project, file) === 'ci');
  const namesOf = (some: typeof tests) => some.map(({ project, file }) => `${project} ${file}`).toSorted();

  /** The parts that GitHub's steps pass to `npm run test:ci`. */
  function partsOnGitHub(): string[] {
    const workflow = readFileSync(join(root, '.github/workflows/ci.yml'), 'utf8');
    const script = readFileSync(join(root, '.ci/run'), 'utf8');
    return [...script.matchAll(/^step_(\S+)\(\) \{ npm run test:ci -- --part (\S+); \}/gm)]
      .filter(([, step]) => workflow.includes(`"${step}"`))
      .map(([, , part = '']) => part);
  }

  it.each([
    ['with the stored durations', readCommittedDurations()],
    ['without a stored duration', {}],
  ])('cover every file once, %s', (_, durations) => {
    // Jest may list the files in another order on each machine.
    const parts = partsOnGitHub().map((part, nth) =>
      partOf(nth === 1 ? tests.toReversed() : tests, part, durations, WORKERS),
    );
    expect(parts).toHaveLength(3);
    expect(namesOf(parts.flat())).toEqual(namesOf(tests));
  });

  it('take the same time, in which a file that runs alone occupies every worker', () => {
    const alone = 'test/faults/stalls/stalls.slow.spec.ts';
    const durations = { short: 10, [alone]: 10, medium: 30, long: 40 };
    const some = Object.keys(durations).map((file) => ({ project: 'nest-12', file }));
    const filesOf = (part: string) => partOf(some, part, durations, WORKERS).map(({ file }) => file);
    expect(['1/3', '2/3', '3/3'].map(filesOf)).toEqual([['long'], [alone], ['medium', 'short']]);
  });

  it.each(['', '2', '0/3', '4/3'])('do not include "%s"', (part) => {
    expect(() => partOf(tests, part, {}, WORKERS)).toThrow(`Invalid part "${part}"`);
  });
});

describe('test:newest', () => {
  it.each(['redis', 'node-redis', 'postgres', 'mysql', 'mongodb', 'etcd'])('runs the %s contract', (name) => {
    const contracts = specs.filter((file) => matcher(`test/conformance/${name}`)(file));
    expect(contracts.map((file) => checksInternals('nest-12', file))).toEqual([true]);
  });

  it('names only tests that exist', () => {
    expect(INTERNALS_TESTS.filter((glob) => !specs.some((file) => matcher(glob)(file)))).toEqual([]);
  });

  it('runs every canary, and the tests of the module on each version of Nest', () => {
    const canaries = specs.filter((file) => file.includes('internals'));
    expect(canaries.filter((file) => !checksInternals('nest-12', file))).toEqual([]);
    for (const project of ['nest-10', 'nest-11', 'nest-12'])
      expect(checksInternals(project, 'test/module/module.e2e.spec.ts')).toBe(true);
  });
});

describe('test:changed', () => {
  const inCi = specs.filter((file) => tierOf('nest-12', file) !== 'exhaustive');
  const selectedBy = (path: string) => choicesFor(path, inCi).flatMap(({ files }) => files);

  it('has a row for every source folder', () => {
    const sources = ['lib', 'docs', 'monitoring', 'sample', 'bench', 'site'].flatMap(filesIn);
    expect([...new Set(sources.filter((path) => rowsOf(path).length === 0).map(dirname))]).toEqual([]);
  });

  it('names only tests that exist', () => {
    const globs = new Set(TABLE.flatMap(({ tests }) => tests));
    expect([...globs].filter((glob) => !inCi.some((file) => matcher(glob)(file)))).toEqual([]);
  });

  it.each([
    ['lib/backends/redis/scripts/claim.lua', 'test/conformance/redis.spec.ts'],
    ['lib/backends/postgres/routines/renew.sql', 'test/conformance/postgres.spec.ts'],
    ['lib/jobs/rules/crash-rule.ts', 'test/models/jobs/model.slow.spec.ts'],
    ['monitoring/alerts.yml', 'test/monitoring/prometheus.slow.spec.ts'],
    ['README.md', 'test/docs/links.slow.spec.ts'],
    ['test/core/soak.exhaustive.spec.ts', 'test/core/soak.exhaustive.spec.ts'],
    ['test/support/servers/pgbouncer.ts', 'test/backends/postgres/pooler.slow.spec.ts'],
  ])('selects for %s its tests, and not those of etcd', (path, test) => {
    expect(selectedBy(path)).toContain(test);
    expect(selectedBy(path)).not.toContain('test/conformance/etcd.spec.ts');
  });

  it.each(['lib/core/locks.ts', 'lib/locks/lock.service.ts', 'lib/backends/redis/redis-backend.ts'])(
    'selects the call budget for %s',
    (path) => {
      expect(selectedBy(path)).toContain('test/locks/call-cost/call-cost.slow.spec.ts');
    },
  );

  it('selects the tests of backends and jobs for the core', () => {
    const selected = new Set(selectedBy('lib/core/lease/releaser.ts'));
    expect(inCi.filter((file) => /^test\/(backends|jobs)\//.test(file) && !selected.has(file))).toEqual([]);
  });

  it.each(['package.json', 'lib/new-feature/index.ts', 'lib/backends/new/index.ts', 'test/new/helper.ts'])(
    'selects everything for %s, which has no row',
    (path) => {
      expect(choicesFor(path, inCi)).toMatchObject([
        { files: inCi, scripts: expect.arrayContaining(['compat']) },
      ]);
    },
  );

  it('finds committed, renamed, edited and untracked files', async () => {
    const cwd = mkdtempSync(join(tmpdir(), 'interlock-changes-'));
    const git = (...args: string[]) =>
      execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], {
        cwd,
        stdio: 'pipe',
      });
    try {
      git('init');
      for (const name of ['kept', 'moved', 'edited']) writeFileSync(join(cwd, name), name);
      git('add', '.');
      git('commit', '-m', 'first');
      git('mv', 'moved', 'new name');
      git('commit', '-m', 'second');
      for (const name of ['edited', 'untracked é']) writeFileSync(join(cwd, name), 'changed');

      expect(await changedPaths('HEAD', cwd)).toEqual(['edited', 'untracked é']);
      expect(await changedPaths('HEAD~', cwd)).toEqual(['edited', 'moved', 'new name', 'untracked é']);
      await expect(changedPaths('no-such-branch', cwd)).rejects.toThrow('no-such-branch');
    } finally {
      rmSync(cwd, { recursive: true, force: true });
    }
  });
});
