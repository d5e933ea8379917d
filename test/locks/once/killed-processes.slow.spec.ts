import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { until } from '../../support/until.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import { BACKENDS } from './backend-targets.js';
import { SERVERS, type TestServer } from './servers.js';

const WORKER = 'test/locks/once/worker';
const WORKERS = 3;
const KILLS = IS_SAMPLED ? 3 : 8;
/** Enough to keep the workers busy until the last kill. */
const KEYS = KILLS * 40;

interface Step {
  readonly step: string;
  readonly key: string;
  readonly pid: string;
}

let library: CompiledLibrary;
const children: ChildProcess[] = [];

beforeAll(async () => {
  library = await CompiledLibrary.make(WORKER);
});
afterEach(() => children.splice(0).forEach((child) => child.kill('SIGKILL')));
afterAll(() => library[Symbol.asyncDispose]());

function stepsIn(journal: string): Step[] {
  const lines = readFileSync(journal, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => line.split(' ')).map(([step = '', key = '', pid = '']) => ({ step, key, pid }));
}

/** Returns the steps that break a guarantee, and how often killed work was repeated. */
function check(steps: readonly Step[]): { violations: Step[]; repeats: number } {
  const killed = new Set<string>();
  const finished = new Set<string>();
  /** The last step of the latest call that ran. */
  const latest = new Map<string, Step>();
  const violations: Step[] = [];
  let repeats = 0;
  for (const current of steps) {
    const { step, key, pid } = current;
    const previous = latest.get(key);
    if (step === 'killed') killed.add(pid);
    if (step === 'finished') finished.add(key);
    if (step === 'duplicate' && (previous?.step === 'started' || !finished.has(key)))
      violations.push(current);
    if (step === 'started' && previous && previous.step !== 'failed') {
      if (previous.step !== 'returned' && killed.has(previous.pid)) repeats++;
      else violations.push(current);
    }
    if (step !== 'duplicate' && step !== 'killed') latest.set(key, current);
  }
  return { violations, repeats };
}

describe.each(variants(['redis', 'postgres', 'mongodb', 'mysql', 'redlock', 'zookeeper', 'etcd'] as const))(
  'on %s',
  (name) => {
    let server: TestServer;
    beforeAll(async () => {
      server = await SERVERS[name]();
    });
    afterAll(() => server.stop());

    function start(...args: string[]): ChildProcess {
      const child = spawn(process.execPath, [library.pathOf(WORKER), name, server.url, ...args], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      children.push(child);
      return child;
    }

    if (['redis', 'postgres', 'mongodb'].includes(name))
      test('processes killed at random report only finished work as a duplicate, and repeat only killed work', async () => {
        const journal = library.pathOf(`journal-${name}`);
        writeFileSync(journal, '');
        const startWorker = (): ChildProcess => start('once', journal, String(KEYS));
        const workers = Array.from({ length: WORKERS }, startWorker);
        for (let kills = 0; kills < KILLS; kills++) {
          const nth = Math.floor(Math.random() * WORKERS);
          const { pid } = workers[nth] ?? {};
          const starts = (): number =>
            stepsIn(journal).filter((one) => one.step === 'started' && one.pid === String(pid)).length;
          const enough = starts() + 1 + Math.random() * 3;
          await until(
            () => starts() >= enough || workers[nth]?.exitCode !== null,
            'the victim works',
            undefined,
            20,
          );
          appendFileSync(journal, `killed - ${pid}\n`);
          workers[nth]?.kill('SIGKILL');
          workers[nth] = startWorker();
        }
        await until(
          () => workers.every(({ exitCode }) => exitCode !== null),
          'the workers end',
          180_000,
          100,
        );

        const steps = stepsIn(journal);
        const { violations, repeats } = check(steps);
        expect([violations, workers.map(({ exitCode }) => exitCode)]).toEqual([[], [0, 0, 0]]);
        expect(new Set(steps.filter(({ step }) => step === 'finished').map(({ key }) => key)).size).toBe(
          KEYS,
        );
        expect(repeats).toBeGreaterThan(0);
      });

    test('the callers that wait for a killed loader get the value from one replacement', async () => {
      const locks = new LockService(BACKENDS[name](server.url), {
        prefix: 'interlock',
        callTimeout: '5s',
        startTimeout: '1m',
      });
      try {
        const loader = start('load');
        await Promise.all([locks.start(), loader.stdout && once(loader.stdout, 'data')]);
        const load = jest.fn(() => 'totals');
        const calls = Array.from({ length: 20 }, () =>
          locks.singleFlight('report', { cached: () => null }, load),
        );
        loader.kill('SIGKILL');
        expect(new Set(await Promise.all(calls))).toEqual(new Set(['totals']));
        expect(load).toHaveBeenCalledTimes(1);
      } finally {
        await locks.stop();
      }
    });
  },
);
