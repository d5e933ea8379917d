import { expect, test } from '@jest/globals';
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { scenarios } from '../../bench/scenarios/index.js';
import { PAGES, renderPage } from '../../bench/report/page.js';
import type { Report } from '../../bench/report/sections.js';
import { readResults } from '../../bench/report/stored-results.js';

const root = fileURLToPath(new URL('../..', import.meta.url));

async function bench(...options: string[]): Promise<string> {
  const args = ['--import', './scripts/ts.mjs', 'bench/main.ts', ...options];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
  return stdout;
}

test('every entry of every scenario has figures, from which the pages can be generated', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'interlock-bench-'));
  const file = join(folder, 'results.json');
  const output = await bench('--quick', '--json', '--write-to', file);
  const stored = await readResults(file);
  await rm(folder, { recursive: true });
  const { machine, sections } = JSON.parse(output) as Report;

  for (const name of ['Node', 'Redis', 'PostgreSQL', 'MariaDB', 'MongoDB'])
    expect(machine).toMatch(new RegExp(`\\b${name} \\d+\\.\\d+`));
  expect(stored.machine).toBe(machine);
  expect(sections.flatMap(({ remarks }) => Object.entries(remarks))).toEqual([]);
  expect(sections.map(({ name, figures }) => [name, Object.keys(figures)])).toEqual(
    scenarios.map(({ name, entries }) => [name, entries.map((entry) => entry.name)]),
  );
  for (const { name, title, figures, table, bars } of sections) {
    const values = Object.entries(figures).flatMap(([entry, row]) =>
      Object.entries(row).map(([column, value]) => ({ name, entry, column, value })),
    );
    expect(values.filter(({ value }) => !Number.isFinite(value))).toEqual([]);
    expect(bars.filter(({ figure }) => !Number.isFinite(figure))).toEqual([]);
    expect(stored.scenarios[name]).toMatchObject({
      title,
      table,
      targets: bars.map((bar) => ({ title: bar.title })),
    });
  }
  // A template that names an unknown entry renders a dash in place of the number. Only tables may have one.
  for (const page of PAGES) expect(await renderPage(page, stored)).not.toMatch(/^[^|].* –[ .,]/m);

  const requests = (entry: string): number =>
    sections.find(({ name }) => name === 'sequential')?.figures[entry]?.['calls/acquisition'] ?? NaN;
  // the third request waits for the replica
  expect(['bare', 'interlock', 'interlock, one replica'].map(requests).map(Math.floor)).toEqual([2, 2, 3]);
}, 1_800_000);
