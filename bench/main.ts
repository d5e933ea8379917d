/**
 * `npm run bench [-- --rounds n --only name,name --quick --json --no-write --write-to file]`: us and the
 * incumbents, side by side, on servers of our own. A full run writes docs/benchmarks.md; `--update` puts the figures of
 * some disciplines into it.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../scripts/run.mjs';
import { choiceOf, countOf } from './choice.js';
import { compare } from './compare.js';
import { disciplines } from './disciplines/index.js';
import type { Results } from './disciplines/discipline.js';
import { updatePage, writePage } from './page.js';
import { machine, print, sectionOf, type Report } from './report.js';
import { Rig } from './rig.js';
import { Servers, serversOf } from './server.js';

const ROUNDS = 9;
const PAGE = join(root, 'docs', 'benchmarks.md');

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string' },
    only: { type: 'string', multiple: true, default: [] },
    quick: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    'no-write': { type: 'boolean', default: false },
    update: { type: 'boolean', default: false },
    'write-to': { type: 'string' },
  },
});
const rounds = countOf('--rounds', options.rounds ?? (options.quick ? 1 : ROUNDS));
if (options.update && options['write-to'] === undefined && (options.quick || rounds < ROUNDS))
  throw new Error(
    `--update keeps the figures of ${ROUNDS} rounds or more; leave out --quick, or name a page by --write-to.`,
  );
const chosen = choiceOf(options.only);

/** Only a full run has figures that are worth to be kept. */
function pageToWrite(): string | undefined {
  if (options['write-to'] !== undefined) return options['write-to'];
  const isFull = options.only.length === 0 && !options.quick && rounds >= ROUNDS;
  return isFull && !options['no-write'] ? PAGE : undefined;
}

async function run(rig: Rig, title: string): Promise<Report> {
  const all = new Map<string, Results>();
  const sections = [];
  for (const discipline of chosen(disciplines)) {
    await rig.quiet();
    const startedAt = performance.now();
    const { results, remarks } = await compare(discipline, chosen(discipline.entries), rounds, rig);
    all.set(discipline.name, results);
    const tookMs = performance.now() - startedAt;
    const section = sectionOf(discipline, results, remarks, all, tookMs);
    if (!options.json) print(section);
    sections.push(section);
  }
  return { machine: title, sections };
}

const servers = await Servers.start(chosen(disciplines).flatMap(serversOf));
const rig = new Rig(servers, options.quick);
try {
  const title = machine(servers);
  if (!options.json) console.log(title);
  const report = await run(rig, title);
  const page = pageToWrite();
  if (options.update) await updatePage(page ?? PAGE, report, disciplines);
  else if (page !== undefined) await writePage(page, report);
  if (options.json) console.log(JSON.stringify(report, undefined, 2));
  else if (page !== undefined) console.log(`\nwritten to ${page}`);
} finally {
  await rig.close();
  await servers.stop();
}
// what some of the others left behind would keep this process for half a minute
process.exit();
