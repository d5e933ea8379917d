/**
 * `npm run bench`: compares this library with others on local servers. A full run stores bench/results.json and
 * regenerates docs/benchmarks.md and bench/results.md. The options are described in docs/contributing/benchmarks.md.
 */
import { Console } from 'node:console';
import { parseArgs } from 'node:util';
import { Logger } from '@nestjs/common';
import { choiceOf, countOf } from './harness/selection.js';
import { compare } from './harness/sampling.js';
import { scenarios } from './scenarios/index.js';
import type { Results } from './scenarios/scenario.js';
import { writePages } from './report/page.js';
import { machine, print, sectionOf, type Report } from './report/sections.js';
import { mergeResults, readResults, RESULTS_FILE, resultsOf } from './report/stored-results.js';
import { Rig } from './harness/rig.js';
import { Servers, serversOf } from './harness/servers.js';
import { versions } from './report/versions.js';
import { writeFormatted } from './report/write-formatted.js';

const ROUNDS = 9;

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string' },
    only: { type: 'string', multiple: true, default: [] },
    quick: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    'no-write': { type: 'boolean', default: false },
    update: { type: 'boolean', default: false },
    render: { type: 'boolean', default: false },
    'write-to': { type: 'string' },
  },
});
if (options.render) {
  await writePages(await readResults());
  process.exit();
}

const rounds = countOf('--rounds', options.rounds ?? (options.quick ? 1 : ROUNDS));
if (options.update && options['write-to'] === undefined && (options.quick || rounds < ROUNDS))
  throw new Error(
    `--update keeps the figures of ${ROUNDS} rounds or more; leave out --quick, or name a file with --write-to.`,
  );
const chosen = choiceOf(options.only);

/** Partial runs are stored only on request. */
function fileToWrite(): string | undefined {
  if (options['write-to'] !== undefined) return options['write-to'];
  const isFull = options.only.length === 0 && !options.quick && rounds >= ROUNDS;
  return (isFull || options.update) && !options['no-write'] ? RESULTS_FILE : undefined;
}

async function store(file: string, report: Report): Promise<void> {
  const measured = resultsOf(report, await versions(), new Date().toISOString().slice(0, 10));
  const results = options.update ? mergeResults(await readResults(file), measured) : measured;
  await writeFormatted(file, JSON.stringify(results), 'json');
  if (file === RESULTS_FILE) await writePages(results);
}

async function run(rig: Rig, title: string): Promise<Report> {
  const all = new Map<string, Results>();
  const sections = [];
  for (const scenario of chosen(scenarios)) {
    await rig.reset();
    const startedAt = performance.now();
    const { results, remarks } = await compare(scenario, chosen(scenario.entries), rounds, rig);
    all.set(scenario.name, results);
    const tookMs = performance.now() - startedAt;
    const section = sectionOf(scenario, results, remarks, all, tookMs);
    if (!options.json) print(section);
    sections.push(section);
  }
  return { machine: title, sections };
}

// Nest logs to standard output, where a warning would corrupt the JSON.
Logger.overrideLogger(new Console(process.stderr));

const servers = await Servers.start(chosen(scenarios).flatMap(serversOf));
const rig = new Rig(servers, options.quick);
try {
  const title = machine(servers);
  if (!options.json) console.log(title);
  const report = await run(rig, title);
  const file = fileToWrite();
  if (file !== undefined) await store(file, report);
  if (options.json) console.log(JSON.stringify(report, undefined, 2));
  else if (file !== undefined) console.log(`\nwritten to ${file}`);
} finally {
  await rig.close();
  await servers.stop();
}
// timers of other libraries would keep the process alive for half a minute
process.exit();
