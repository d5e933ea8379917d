import { memory, MemoryServer } from '../../../lib/backends/memory/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { Host } from './host.js';
import { LockServer } from './lock-server.js';
import type { Plan } from './plan.js';
import { Random } from './random.js';
import { VirtualTime } from './virtual-time.js';
import { NetworkLink, type NetworkConditions } from './network-link.js';

export const HOT_KEYS = 100;
const POLL_MS = 300;
/** Time for all waiters to join the queues. */
const WARMUP_MS = 1_000;
/** Long enough to include the refresh on every tenth poll. */
const WAITING_MS = 10 * POLL_MS;
const MAX_STEPS = 1e8;

const FAST_NETWORK: NetworkConditions = {
  minMs: 0.05,
  maxMs: 0.1,
  lostRequests: 0,
  lostReplies: 0,
  strays: 0,
  strayMs: 0,
  refusals: 0,
  lostHints: 0,
  lateHints: 0,
  spuriousHints: 0,
  connections: 1,
  pausesAtSend: 0,
};

/** The server load under contention. */
export interface Load {
  readonly processes: number;
  /** Server operations per handoff. */
  readonly perHandoff: number;
  /** Server operations per waiter and second. */
  readonly perWaiterSecond: number;
}

/** Spreads processes over the hot keys and measures the load while they wait and while the queues drain. */
export async function measureContention(processes: number, kind: Plan['server']): Promise<Load> {
  const time = new VirtualTime();
  const random = new Random(processes);
  const server = new Host('server', time, random, 1, 0);
  const connect = connector(kind, server);
  const links: NetworkLink[] = [];
  let served = 0;
  let open!: () => void;
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  for (let n = 0; n < processes; n++) {
    const host = new Host(`p${n}`, time, random, 1, 0);
    const observer = { reportViolation, wants: () => true, trace: undefined };
    const link = new NetworkLink(
      time,
      random,
      host,
      server,
      connect(),
      true,
      FAST_NETWORK,
      new Map(),
      undefined,
      observer,
    );
    links.push(link);
    const locks = new Locks(link, { clock: host, identity: host.name, prefix: 'sim' });
    const work = locks.using(`hot${n % HOT_KEYS}`, { ttl: '30s', wait: '1h' }, () => opened);
    work.then(() => served++, reportViolation);
  }
  const steps = (): number => links.reduce((sum, { executed }) => sum + executed, 0);
  const until = async (isDone: () => boolean): Promise<number> => {
    const before = steps();
    if (!(await time.run(isDone, MAX_STEPS))) throw new Error(`only ${served} of ${processes} were served`);
    return steps() - before;
  };

  const advance = (ms: number): Promise<number> => {
    const endMs = time.nowMs + ms;
    time.at(endMs, () => undefined);
    return until(() => time.nowMs >= endMs);
  };

  await advance(WARMUP_MS);
  const whileWaiting = await advance(WAITING_MS);
  open();
  const whileServed = await until(() => served === processes);
  const waited = processes - HOT_KEYS;
  return {
    processes,
    // The last release of each key is not a handoff.
    perHandoff: (whileServed - HOT_KEYS) / waited,
    perWaiterSecond: whileWaiting / waited / (WAITING_MS / 1_000),
  };
}

/** Returns a factory for the server's end of a link. */
function connector(kind: Plan['server'], host: Host): () => ConstructorParameters<typeof NetworkLink>[4] {
  if (kind === 'plain') {
    const server = new LockServer(host, POLL_MS, true);
    return () => server.session();
  }
  const server = new MemoryServer({ clock: host });
  return () => memory({ server });
}

function reportViolation(problem: unknown): never {
  throw new Error(String(problem));
}
