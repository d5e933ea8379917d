/**
 * `npm run bench`: compares this library with others on local servers. A full run stores bench/results.json and
 * regenerates the figures of the pages. The options are described in docs/contributing/benchmarks.md.
 */
import { Console } from 'node:console';
import { parseArgs } from 'node:util';
import { Logger } from '@nestjs/common';
import { choiceOf, countOf } from './harness/selection.js';
import { failSafe, failureOf } from './harness/failures.js';
import { compare, type Comparison } from './harness/sampling.js';
import { scenarios } from './scenarios/index.js';
import { oursOf, type Scenario } from './scenarios/scenario.js';
import { writePages } from './report/page.js';
import { machine, print, sectionOf, type Report } from './report/sections.js';
import { mergeResults, readResults, RESULTS_FILE, resultsOf } from './report/stored-results.js';
import { Rig } from './harness/rig.js';
import { Servers } from './harness/servers.js';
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

const serverTitles = new Set<string>();
let areServersApart = true;

/** Uses fresh servers and workers, so a scenario's figures do not depend on what ran before it. */
async function measure(scenario: Scenario): Promise<Comparison> {
  const servers = await Servers.start(scenario.servers);
  for (const title of servers.titles) serverTitles.add(title);
  areServersApart &&= servers.areApart;
  const rig = new Rig(servers, options.quick);
  try {
    return await compare(scenario, chosen(scenario.entries).map(failSafe), rounds, rig);
  } finally {
    await rig.close();
    await servers.stop();
  }
}

async function run(): Promise<Report> {
  const sections = [];
  for (const scenario of chosen(scenarios)) {
    const startedAt = performance.now();
    const { results, remarks } = await measure(scenario).catch((error: unknown): Comparison => {
      console.error(`${scenario.name} failed:`, error);
      return {
        results: new Map(),
        remarks: new Map(scenario.entries.map(({ name }) => [name, failureOf(error)])),
      };
    });
    if (oursOf(scenario.entries).some(({ name }) => remarks.has(name))) process.exitCode = 1;
    const section = sectionOf(scenario, results, remarks, performance.now() - startedAt);
    if (!options.json) print({ ...section, title: `${section.name}: ${section.title}` });
    sections.push(section);
  }
  return { machine: machine(serverTitles, areServersApart), sections };
}

// Nest logs to standard output, where a warning would corrupt the JSON.
Logger.overrideLogger(new Console(process.stderr));

const report = await run();
const file = fileToWrite();
if (file !== undefined) await store(file, report);
if (options.json) console.log(JSON.stringify(report, undefined, 2));
else console.log(`\n${report.machine}${file === undefined ? '' : `\nwritten to ${file}`}`);
