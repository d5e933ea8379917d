/** Calls each route of one application, and records what its client and its handler have seen. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ExternalContextCreator } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, LockService, memory } from 'nestjs-interlock';
import { until } from '../../support/until.js';
import { withLatency } from '../../testing/with-latency.js';
import { CALLED, hostOf, type Cell } from './cells.js';
import { Probe, startRemote } from './probe.js';
import type { Setup } from './setups.js';
import type { Server, Transport } from './transport.js';

export interface Observation {
  /** Undefined if the client has left. */
  client?: unknown;
  readonly effects: readonly string[];
  /** The number of locks while the work waited, after the server had noticed the departure. */
  heldWithoutClient?: number | undefined;
  /** The state of the once-per-key key in the end. */
  key?: string;
  hasCompleted?: boolean;
  /** The step that did not end. */
  hang?: string;
}

/** Only detects hangs. No call may wait for a TTL, which is far longer. */
const HANG_MS = Number(process.env['HANDLERS_HANG_MS'] ?? 30_000);

let plainIntercept: unknown;

/** The package patches Nest once per process, so plain Nest needs its own method back. It must be the first to run. */
function restorePlainNest(module: TestingModule): () => void {
  const consumer = Reflect.get(module.get(ExternalContextCreator), 'interceptorsConsumer') as object;
  const prototype = Object.getPrototypeOf(consumer) as { intercept: unknown };
  const current = prototype.intercept;
  prototype.intercept = plainIntercept ??= current;
  return () => (prototype.intercept = current);
}

/** Stops after the first hang, which would affect the count of locks in later calls. */
export async function observe(
  transport: Transport,
  setup: Setup,
  cells: readonly Cell[],
): Promise<Map<Cell, Observation>> {
  const probes = new Map<string, Probe>();
  const remote = await startRemote(probes);
  const routes = cells.map(({ route }) => route);
  const host = hostOf(transport, setup, cells, (route) => probes.get(route) as Probe);
  const { imports = [], ...metadata } = transport.declare(host, routes);
  const options = {
    backend: withLatency(memory(), 1),
    prefix: 'interlock',
    ttl: '1h',
    ...setup.module,
  } as const;
  const ours = setup.module ? [LockModule.forRoot(options)] : [];
  const module = await Test.createTestingModule({ ...metadata, imports: [...imports, ...ours] }).compile();
  const locks = setup.module && module.get(LockService);
  const undo = locks ? undefined : restorePlainNest(module);
  const server = await transport.start(module, routes);
  const observations = new Map<Cell, Observation>();
  try {
    for (const cell of cells) {
      const probe = new Probe(cell.route, remote.client);
      probes.set(cell.route, probe);
      const seen: Observation = { effects: probe.effects };
      observations.set(cell, seen);
      await run({ transport, server, locks, flush: remote.flush }, cell, probe, seen);
      if (seen.hang) break;
      seen.hasCompleted = probe.hasCompleted;
      if (setup.isOnce) seen.key = (await locks?.inspectOnce(cell.route))?.state ?? 'free';
    }
    return observations;
  } finally {
    await server.close();
    await remote.close();
    undo?.();
  }
}

interface Application {
  readonly transport: Transport;
  readonly server: Server;
  readonly locks: LockService | undefined;
  readonly flush: () => Promise<unknown>;
}

async function run(
  { transport, server, locks, flush }: Application,
  { route, departure }: Cell,
  probe: Probe,
  seen: Observation,
): Promise<void> {
  const reach = async (step: string, condition: () => boolean | Promise<boolean>): Promise<void> => {
    if (!seen.hang) await until(condition, step, HANG_MS, 0).catch(() => (seen.hang = step));
  };
  const settle = (step: string, promise: Promise<unknown> | undefined): Promise<void> => {
    let isSettled = false;
    void promise?.then(() => (isSettled = true));
    return reach(step, () => isSettled);
  };
  probe.stopsAt = departure;
  const call = server.call(route);
  if (departure) {
    await (departure === 'reply'
      ? settle('the reply begins', call.begun)
      : reach('the call stops', () => probe.isStopped));
    call.leave?.();
    await reach('the server notices the departure', () => transport.hasLeft?.(probe.args as never) === true);
    await flush();
    seen.heldWithoutClient = locks?.gauges.held;
    probe.resumed.open();
  } else {
    await settle(
      'the client has its reply',
      call.outcome.then((outcome) => (seen.client = outcome)),
    );
    await reach('the handler starts', () => probe.effects.includes(CALLED));
  }
  const isIdle = async (): Promise<boolean> =>
    probe.pending === 0 &&
    !locks?.gauges.held &&
    !locks?.gauges.waiting &&
    (await locks?.inspectOnce(route))?.state !== 'running';
  await reach('the work ends and its locks are released', async () => {
    await nextTurn();
    return (await isIdle()) && (await flush(), isIdle());
  });
}
