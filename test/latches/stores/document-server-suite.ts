import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockModule, type LockBackend } from 'nestjs-interlock';
import { QueueModule } from 'nestjs-interlock/queues';
import { SignalModule } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { runCommandLine } from '../../../lib/cli/run.js';
import { serveStandalone } from '../../../lib/console/standalone-server.js';
import { OWN_PAGE } from '../../support/apps/console-app.js';
import { faultRuns } from '../../support/fault-runs.js';
import type { DatabaseServer } from '../../support/servers/database-server.js';
import { until } from '../../support/until.js';
import { IS_SAMPLED } from '../../support/variants.js';
import { LatchRun } from '../latch-run.js';
import { LatchProcesses } from '../support/latch-processes.js';
import { ObservedReplica } from '../support/observed-replica.js';

export interface DocumentServerOptions {
  readonly backend: 'mongodb' | 'zookeeper' | 'etcd';
  readonly canWatch: boolean;
  readonly server: () => DatabaseServer & { readonly url: string };
  readonly create: () => LockBackend;
}

/** The behaviour that is specific to servers with versioned documents. */
export function describeDocumentServer(options: DocumentServerOptions): void {
  describe('on versioned documents,', () => {
    requests(options);
    unsupportedFeatures(options);
    if (!IS_SAMPLED) loadAndFaults(options);
  });
}

function requests({ create, canWatch }: DocumentServerOptions): void {
  it('latch waiters share one watch, end it, and write nothing', async () => {
    await using worker = new ObservedReplica(create());
    await using waiter = new ObservedReplica(create());
    await worker.latches.open('shared', { count: 1 });
    const waits = Array.from({ length: 1_000 }, () => waiter.latches.wait('shared'));
    await until(() => waiter.reads >= 2, 'all waiters have polled');
    expect(waiter.watches).toBe(canWatch ? 1 : 0);
    await worker.latches.countDown('shared');
    await Promise.all(waits);
    await until(() => waiter.watches === 0, 'the watch ends');
    expect(waiter.writes).toEqual([]);
  });

  it('the polls of many awaited latches share a read', async () => {
    const clock = new ManualClock();
    await using waiter = new ObservedReplica(create(), { clock });
    const stop = new AbortController();
    const waits: Promise<unknown>[] = [];
    for (let latch = 1; latch <= 10; latch++) {
      waits.push(waiter.latches.wait(`polled-${latch}`, { signal: stop.signal }).catch(() => undefined));
      await until(() => waiter.reads >= latch, 'the first poll');
      await clock.advance(10);
    }
    await until(() => waiter.pendingReads === 0, 'all polls have ended');
    waiter.readSizes.length = 0;

    await clock.advance(canWatch ? 1_000 : 250);

    await until(() => waiter.readSizes.length > 0, 'the next poll');
    expect(waiter.readSizes[0]).toBe(10);
    stop.abort();
    await Promise.all(waits);
  });

  it('a write whose response is lost is applied once', async () => {
    await using replica = new ObservedReplica(create());
    const { latches, barriers, counters } = replica;
    const losing = <T>(request: () => Promise<T>): Promise<T> => {
      replica.losesNextResponse = true;
      return request();
    };
    expect(await losing(() => latches.open('lost', { count: 3 }))).toBe(true);
    expect(await losing(() => latches.countDown('lost'))).toBe(2);
    expect(await losing(() => latches.countDown('lost', { id: 'a' }))).toBe(1);
    await expect(losing(() => counters.add('lost'))).rejects.toMatchObject({
      cause: { certainty: 'unknown' },
    });
    expect(await counters.get('lost')).toBe(1n);
    expect(await losing(() => barriers.wait('lost', { parties: 1, ttl: '1s' }))).toEqual({ round: 1 });
  });
}

function unsupportedFeatures({ backend, server, create }: DocumentServerOptions): void {
  const refusal = `are not supported by the backend "${backend}": they need memory, redis, postgres or mysql.`;

  it.each([
    ['Queues', () => QueueModule.forRoot()],
    ['Signals', () => SignalModule.forRoot()],
  ])('%s are refused at startup', async (feature, module) => {
    const imports = [LockModule.forRoot({ backend: create(), prefix: 'interlock' }), module()];
    const app = await Test.createTestingModule({ imports }).compile();
    await expect(app.init()).rejects.toThrow(`${feature} ${refusal}`);
    await app.close();
  });

  it('the command line refuses queue commands', async () => {
    const url = backend === 'mongodb' ? server().url : `${backend}://${server().address}`;
    const output = new PassThrough();
    const terminal = {
      input: Readable.from(['']),
      output,
      notes: output,
      environment: { INTERLOCK_PREFIX: 'interlock' },
    };
    expect(await runCommandLine(['dead', 'mails', '--url', url], terminal)).not.toBe(0);
    expect(await text(output.end())).toContain(`Queues ${refusal}`);
  });

  it('the console shows no queues and refuses queue requests', async () => {
    const served = await serveStandalone(
      create(),
      { prefix: 'interlock', callTimeout: '20s' },
      { port: 0, write: true },
    );
    const headers = { ...OWN_PAGE, 'content-type': 'application/json' };
    const request = async (path: string, init?: RequestInit): Promise<unknown> =>
      (await fetch(served.url + path, { headers, ...init })).json();
    try {
      const state = await request('state');
      expect(state).toMatchObject({ write: true });
      expect(JSON.stringify(state)).not.toMatch(/queues/i);
      const refused = { done: false, says: expect.stringContaining(`Queues ${refusal}`) };
      expect(await request('dead-letters?queue=mails')).toMatchObject(refused);
      const body = JSON.stringify({ type: 'pause-queue', queue: 'mails' });
      expect(await request('act', { method: 'POST', body })).toMatchObject(refused);
    } finally {
      await served.close();
    }
  });
}

function loadAndFaults({ backend, server, create }: DocumentServerOptions): void {
  it('twenty processes share a barrier, a counter and a latch', async () => {
    await using library = await LatchProcesses.compile();
    await using processes = new LatchProcesses(library, [backend, server().url, 'contention']);
    await using replica = new ObservedReplica(create(), { prefix: 'contention' });
    await replica.latches.open('work', { count: 201 });
    const workers = Array.from({ length: 20 }, () => processes.start('contend', '20'));
    const sums = await Promise.all(workers.map((worker) => worker.end()));
    expect(new Set(sums.flat()).size).toBe(200);
    expect(await replica.counters.get('sum')).toBe(200n);
    expect(await replica.latches.inspect('work')).toEqual({ count: 201, left: 1 });
  }, 240_000);

  it.each(faultRuns('LATCH_FAULT_RUNS'))('all invariants hold across a server crash (%i)', async () => {
    const run = new LatchRun(create);
    try {
      await run.begin();
      await sleep(200 + Math.random() * 400);
      await server().restart();
      expect(await run.judge()).toEqual([]);
    } finally {
      await run.close();
    }
  });
}
