import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { memory } from 'nestjs-interlock';
import { timingFailure } from '../../lib/testing/contract/overload-detector.js';
import { getHealth, lastingApp, UP, VERDICTS, type HealthResponse } from '../support/apps/health-app.js';
import type { HttpApp } from '../support/apps/http-app.js';
import {
  HEALTH_TOPOLOGIES,
  SERVER_CONDITIONS,
  type HealthScenario,
  type ServerCondition,
  type HealthTopology,
} from '../support/servers/health-scenarios.js';
import { MONGODB_HEALTH_TOPOLOGIES } from '../support/servers/mongodb-health-scenarios.js';
import { IS_SAMPLED } from '../support/variants.js';

const TOPOLOGIES = [...MONGODB_HEALTH_TOPOLOGIES, ...HEALTH_TOPOLOGIES];
/** A sampled run stages every fault, but only one topology with replicas: Redis under Sentinels. */
const STAGED = TOPOLOGIES.filter(({ title }) => !IS_SAMPLED || !/replica set|ensemble|cluster/.test(title));

/** The time to detect a change, generous for a loaded machine. */
const LIMIT_MS = 60_000;
/** Each check opens connections to all replicas, so faster polling starves the servers. */
const PAUSE_MS = 100;

/**
 * Runs the fault scenarios of one topology in sequence against one application, which must recover after each.
 * Topologies run concurrently, because they mostly wait.
 */
class ScenarioRunner {
  readonly started: Promise<HttpApp>;
  private readonly played = new Map<ServerCondition, Promise<void>>();
  private over: Promise<unknown>;

  /** @param ready resolves when the machine has capacity to start servers */
  constructor(
    private readonly servers: HealthTopology,
    ready: Promise<unknown>,
  ) {
    this.started = ready.then(() => servers.open()).then(() => lastingApp(servers.backend()));
    this.over = this.started.catch(() => undefined);
    for (const trouble of SERVER_CONDITIONS) void this.outcome(trouble);
  }

  /** The result of a scenario, which runs once. */
  outcome(trouble: ServerCondition): Promise<void> | undefined {
    const scene = this.servers.scenarios[trouble];
    if (typeof scene === 'string') return undefined;
    let played = this.played.get(trouble);
    if (!played) {
      played = this.over.then(async () => play(scene, await this.started));
      this.over = played.catch(() => undefined);
      this.played.set(trouble, played);
    }
    return played;
  }

  async end(): Promise<void> {
    await this.over;
    const { app: opened } = await this.started;
    await opened.close();
    await this.servers.close();
  }
}

async function play(
  { is, says = /^/, probes = ['ping', 'lock'], begin, end }: HealthScenario,
  to: HttpApp,
): Promise<void> {
  const answers = (): Promise<HealthResponse[]> =>
    Promise.all(probes.map((probe) => getHealth(to, `/health?probe=${probe}`)));
  // Terminus 11 reports a degraded service as up, with a message
  const isHealthy = (seen: readonly HealthResponse[]): boolean =>
    seen.every((answer) => matches(answer, { ...UP, message: undefined }));
  const isExpected = (seen: readonly HealthResponse[]): boolean =>
    seen.every((answer) => matches(answer, VERDICTS[is])) && says.test(seen[0]?.message ?? '');
  await reach(answers, isHealthy, 'up before the fault');
  try {
    await begin();
    await reach(answers, isExpected, `${is} with ${says}`);
  } finally {
    await end();
  }
  await reach(answers, isHealthy, 'up after the fault');
}

function matches(answer: HealthResponse, expected: object): boolean {
  return Object.entries(expected).every(([name, value]) => Reflect.get(answer, name) === value);
}

/** Polls until the responses match, or fails with the last ones. */
async function reach(
  answers: () => Promise<HealthResponse[]>,
  isReached: (seen: readonly HealthResponse[]) => boolean,
  what: string,
): Promise<void> {
  const endMs = performance.now() + LIMIT_MS;
  for (let seen = await answers(); !isReached(seen); seen = await answers()) {
    if (performance.now() > endMs) {
      const last = seen.map(({ http, status, message }) => `${http} ${status}: ${message}`);
      throw timingFailure(
        new Error([`Expected ${what} within ${LIMIT_MS} ms, but got:`, ...last].join('\n')),
      );
    }
    await sleep(PAUSE_MS);
  }
}

const runners = new Map<string, ScenarioRunner>();
beforeAll(async () => {
  // warm-up, so that lazy loading does not delay a measured response
  const first = await lastingApp(memory());
  await first.get('/health');
  await first.app.close();
  let ready: Promise<unknown> = Promise.resolve();
  for (const servers of STAGED) {
    const next = new ScenarioRunner(servers, ready);
    ready = next.started.catch(() => undefined);
    runners.set(servers.title, next);
  }
});
afterAll(async () => {
  await Promise.all([...runners.values()].map((one) => one.end()));
});

describe.each(STAGED)('the health of an application on $title', ({ title, scenarios }) => {
  const possible = SERVER_CONDITIONS.flatMap((trouble) => {
    const scene = scenarios[trouble];
    return typeof scene === 'string' ? [] : [{ is: scene.is, trouble }];
  });

  it.each(possible)('is $is while $trouble', async ({ trouble }) => {
    const play = runners.get(title);
    expect(play).toBeDefined();
    await play?.outcome(trouble);
  });
});

describe('the health fault matrix', () => {
  it('stages every fault', () => {
    const isStaged = (trouble: ServerCondition) =>
      STAGED.some(({ scenarios }) => typeof scenarios[trouble] !== 'string');
    expect(SERVER_CONDITIONS.filter(isStaged)).toEqual(SERVER_CONDITIONS);
  });

  if (!IS_SAMPLED)
    it('covers every backend', async () => {
      await Promise.all([...runners.values()].map(({ started }) => started));
      const folder = join(import.meta.dirname, '../../lib/backends');
      const backends = readdirSync(folder, { recursive: true, encoding: 'utf8' })
        .filter((file) => basename(file) === 'index.ts')
        .map(dirname);
      const tried = new Set(TOPOLOGIES.map((servers) => servers.backend().traits.name));
      expect([...tried].sort()).toEqual(backends.sort());
    });

  it('covers every applicable fault', () => {
    const left = TOPOLOGIES.flatMap(({ title, scenarios }) =>
      SERVER_CONDITIONS.flatMap((trouble) => {
        const why = scenarios[trouble];
        return typeof why === 'string' ? [`${title}: ${trouble}. But ${why}`] : [];
      }),
    );
    const [, ...all] = SERVER_CONDITIONS;
    const spared = 'a server that the locks can do without is frozen';
    const alone = `${spared}. But there is one server, and the locks need it`;
    const readOnly = 'the server takes no writes';
    const failsOver = `${readOnly}. But what turns a primary into a replica makes another one primary`;
    expect(left).toEqual([
      `a standalone MongoDB: ${alone}`,
      'a standalone MongoDB: the data is being loaded. But a server that loads does not listen yet',
      'a MongoDB replica set: a server that the locks need is frozen. But any majority will do',
      'a MongoDB replica set: the password is not right any more. But the standalone server covers it',
      'a MongoDB replica set: the data is being loaded. But a server that loads does not listen yet',
      `a MongoDB replica set: ${failsOver}`,
      `MariaDB: ${alone}`,
      'a ZooKeeper ensemble: a server that the locks need is frozen. But any majority will do',
      'a ZooKeeper ensemble: the password is not right any more. But digest authentication stores no passwords',
      'a ZooKeeper ensemble: the data is being loaded. But a server that loads does not listen yet',
      `a ZooKeeper ensemble: ${readOnly}. But it does as long as there is a majority`,
      'an etcd cluster: a server that the locks need is frozen. But any majority will do',
      'an etcd cluster: the password is not right any more. But test/backends/etcd has a server of its own for it',
      'an etcd cluster: the data is being loaded. But a server that loads does not listen yet',
      `an etcd cluster: ${readOnly}. But test/backends/etcd has a server of its own for it`,
      `Redis under Sentinels: ${failsOver}`,
      `PostgreSQL: ${alone}`,
      `a Redis cluster: ${failsOver}`,
      `one Redis server: ${alone}`,
      ...all.map((trouble) => `memory: ${trouble}. But the locks are in the process, and there is no server`),
    ]);
  });
});
