/** Runs random transactions through libraries, and prints a `Report` for each. Arguments: the URL, and a `Run` as JSON. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { createPool } from 'mysql2/promise';
import { LockModule, LockService, memory } from '../../../../lib/index.js';
import type { Client, Tx, Work } from '../orm-table/client.js';
import { admin, isPostgres, recreateSchema, url } from '../orm-table/database.js';
import { SETUPS, type SetupName } from '../orm-table/setups.js';
import { generateProgram, type Program, type Step } from './programs.js';

export interface Run {
  readonly setups: readonly SetupName[];
  /** The number of programs for each setup. */
  readonly seeds: number;
}

export interface Report {
  /** The numbers of calls that returned, by the state of their key. */
  marked: number;
  unmarked: number;
  readonly violations: string[];
}

const HOUR = { within: '1h' } as const;
const ignore = (): void => undefined;
const rivals = isPostgres ? undefined : createPool(url);

/** InnoDB rolls back the transaction that has written less. */
async function loseDeadlock(tx: Tx): Promise<void> {
  const lock = (id: string): string => `select id FROM payment WHERE id = '${id}' FOR UPDATE`;
  const rival = await rivals!.getConnection();
  await rival.query('BEGIN');
  await rival.query(`INSERT INTO customer VALUES ${Array<string>(100).fill('(2)').join()}`);
  await rival.query(lock('left'));
  await tx.query!(lock('right'));
  await Promise.allSettled([
    tx.query!(lock('left')),
    rival.query(lock('right')).finally(() => rival.query('ROLLBACK')),
  ]);
  rival.release();
}

async function inTransaction(client: Client, isManual: boolean, work: Work): Promise<unknown> {
  if (!isManual || !client.begin) return client.transaction(work);
  const tx = await client.begin();
  try {
    await work(tx);
  } catch (error) {
    await tx.rollback();
    throw error;
  }
  return tx.commit();
}

/** Resolves with the keys of all calls, and whether each one returned. */
async function execute(program: Program, client: Client, locks: LockService): Promise<Map<string, boolean>> {
  const calls = new Map<string, boolean>();
  const once = async (key: string, work: () => Promise<unknown>): Promise<void> => {
    calls.set(key, false);
    await locks.once(key, HOUR, work).then(() => calls.set(key, true), ignore);
  };
  const insert = async (tx: Tx, key: string) => tx.query!(`INSERT INTO payment VALUES ('${key}')`);
  const runStep = async (tx: Tx, step: Step): Promise<unknown> => {
    if ('write' in step) return once(step.write, () => insert(tx, step.write));
    if ('sql' in step) return tx.query!(step.sql);
    if ('deadlock' in step) return loseDeadlock(tx);
    if ('libraryError' in step) return tx.errors?.[step.libraryError % tx.errors.length]?.();
    return tx.savepoint?.((nested) => runSteps(nested, step.nested, step.throws));
  };
  const runSteps = async (tx: Tx, steps: readonly Step[], throws: boolean): Promise<void> => {
    for (const step of steps) await runStep(tx, step).catch(ignore);
    if (throws) throw new Error('declined');
  };
  await once(program.key, () =>
    inTransaction(client, program.isManual, async (tx) => {
      await insert(tx, program.key);
      await runSteps(tx, program.steps, program.throws);
    }).catch((error: unknown) => {
      if (!program.retries) throw error;
      return client.transaction((tx) => insert(tx, program.key));
    }),
  );
  return calls;
}

async function check(setup: SetupName, firstSeed: number, seeds: number): Promise<Report> {
  const { module, client: clientOf } = await SETUPS[setup]();
  const imports = [LockModule.forRoot({ backend: memory(), ttl: '10m' }), ...(module.imports ?? [])];
  const warnings: string[] = [];
  const record = (line: unknown): void => void warnings.push(String(line));
  const app = await NestFactory.createApplicationContext(
    { ...module, module: class Shop {}, imports },
    { logger: { log: ignore, warn: record, error: record }, abortOnError: false },
  );
  const [client, locks] = [await clientOf(app), app.get(LockService)];
  const joinsStatements = await client
    .transaction(async (tx) => tx.query!('SAVEPOINT a; SAVEPOINT b'))
    .then(
      () => true,
      () => false,
    );

  const report: Report = { marked: 0, unmarked: 0, violations: [] };
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const program = generateProgram(seed, { isPostgres, joinsStatements });
    warnings.length = 0;
    const calls = await execute(program, client, locks);
    const rows = await admin(`SELECT id FROM payment WHERE id LIKE '${seed}%'`);
    for (const [key, hasReturned] of calls) {
      const state = (await locks.inspectOnce(key))?.state ?? 'free';
      const hasRow = rows.some(({ id }) => id === key);
      const isWarned = warnings.some((line) => line.includes(`"${key}" is not recorded`));
      const isUnknown = program.isAmbiguous && state === 'free' && (isWarned || !hasReturned);
      const isRight = hasRow ? (state === 'done' && !isWarned) || isUnknown : state === 'free';
      if (hasReturned) report[state === 'done' ? 'marked' : 'unmarked']++;
      if (!isRight)
        report.violations.push(
          `${key} is ${state} ${hasRow ? 'with' : 'without'} a row: ${JSON.stringify(program)}`,
        );
    }
  }
  await locks.stop();
  return report;
}

const { setups, seeds } = JSON.parse(process.argv[3] ?? '') as Run;
await recreateSchema();
await admin('DROP TABLE IF EXISTS payment');
await admin('CREATE TABLE payment (id varchar(40) PRIMARY KEY)');
await admin("INSERT INTO payment VALUES ('taken'), ('left'), ('right')");
const reports: Partial<Record<SetupName, Report>> = {};
for (const [index, setup] of setups.entries()) reports[setup] = await check(setup, index * seeds, seeds);
// Some libraries print to the standard output too.
process.stdout.write(`\n${JSON.stringify(reports)}`, () => process.exit());
