import type { Patch } from '../patching.js';

/** A plausible bug, injected into the actors to verify that the matrix detects it. */
export interface Mutant {
  readonly name: string;
  /** The cells that detect it fastest; the first runs in `npm run test:all`. */
  readonly cells: readonly [string, ...string[]];
  readonly patches: readonly Patch[];
}

const SCRIPTS = 'backends/redis/scripts/scripts.generated.ts';

/** Mostly bugs that only real servers, processes or networks expose. */
export const MUTANTS: readonly Mutant[] = [
  {
    name: 'release without compare',
    cells: ['9R'],
    patches: [
      {
        file: SCRIPTS,
        find: "checkOwner: `local value = call('GET', key)\nlocal isHolder = value and string.byte(value, #owner + 1) == 124 and string.find(value, owner, 1, true) == 1",
        replace: "checkOwner: `local value = call('GET', key)\nlocal isHolder = value",
      },
    ],
  },
  {
    name: 'no loss report at release',
    cells: ['3R'],
    patches: [
      { file: 'core/lease/releaser.ts', find: 'this.onLateLoss(hold, reason);', replace: 'void reason;' },
    ],
  },
  {
    name: 'no validity check',
    cells: ['3R', '2R', '3M'],
    patches: [
      { file: 'core/lease/lease-renewer.ts', find: 'nowMs >= hold.deadlineMs', replace: 'nowMs < 0' },
      {
        file: 'core/lease/held-lock.ts',
        find: 'return this.clock.now() >= this.deadlineMs;',
        replace: 'return this.clock.now() < 0;',
      },
    ],
  },
  {
    name: 'deadline from the reply',
    cells: ['5R', '5C'],
    patches: [
      {
        file: 'core/lease/lease-renewer.ts',
        find: 'hold.confirmRenewal(grant, sentAtMs);',
        replace: 'hold.confirmRenewal(grant, this.clock.now());',
      },
    ],
  },
  {
    name: 'a claim that counts from its response',
    cells: ['27R'],
    patches: [
      {
        file: 'backends/redis/operations/claim-operations.ts',
        find: 'return { claim, fence, sentAtMs };',
        replace: 'return { claim, fence, sentAtMs: connection.clock.now() };',
      },
    ],
  },
  {
    name: 'no cleanup after a timeout',
    cells: ['6R'],
    patches: [
      {
        file: 'core/lease/cleanup-queue.ts',
        find: 'if (this.closed) return;\n    const cleanup',
        replace: 'return;\n    const cleanup',
      },
    ],
  },
  {
    name: 'a claim that does not know its owner',
    cells: ['9R', '9C'],
    patches: [
      {
        file: SCRIPTS,
        find: "elseif string.sub(value, 1, #owner + 1) == owner .. '|' then\nrequest = 'E'",
        replace: "elseif false then\nrequest = 'E'",
      },
    ],
  },
  {
    name: 'hints only',
    cells: ['11R', '1R'],
    patches: [
      {
        file: 'core/acquire/pending-acquire.ts',
        find: 'backoff.afterBusyMs(place.busy, this.pollMs())',
        replace: '1e9',
      },
    ],
  },
  {
    name: 'no hints',
    cells: ['4R', '25R'],
    patches: [
      {
        file: 'core/acquire/pending-acquire.ts',
        find: 'place.onHint(() => notify());',
        replace: 'place.onHint(() => undefined);',
      },
    ],
  },
  {
    name: 'release error masks the result',
    cells: ['6R'],
    patches: [
      {
        file: 'core/locks.ts',
        find: 'await lease[Symbol.asyncDispose]();',
        replace: 'await lease.release();',
      },
    ],
  },
  {
    name: 'wall-clock deadline',
    cells: ['21R'],
    patches: [
      {
        file: 'common/time/clock.ts',
        find: 'const monotonicMs = performance.now();\n    const leadMs',
        replace: 'if (this) return Date.now();\n    const monotonicMs = performance.now();\n    const leadMs',
      },
    ],
  },
  {
    name: 'a fence that forgets the last one',
    cells: ['21R'],
    patches: [
      { file: SCRIPTS, find: 'if last and (#last ~= #fence', replace: 'if false and (#last ~= #fence' },
    ],
  },
  {
    name: 'equal fencing tokens',
    cells: ['4R', '10R', '2R', '5R'],
    patches: [
      { file: SCRIPTS, find: "not time and call('INCRBY', KEYS[2], '1'), nil", replace: 'false, nil' },
      {
        file: SCRIPTS,
        find: "fence = time[1] .. string.sub('00000' .. time[2], -6)",
        replace: "fence = '1700000000000000'",
      },
      { file: SCRIPTS, find: 'if last and (#last ~= #fence', replace: 'if false and (#last ~= #fence' },
    ],
  },
  {
    name: 'stale cached script',
    cells: ['14C'],
    patches: [
      {
        file: 'backends/redis/client/redis-connection.ts',
        find: 'if (!isMissingScript(failure))',
        replace: 'if (failure)',
      },
    ],
  },
  {
    name: 'a waiter that gives up keeps its queue entry',
    cells: ['4R', '4C'],
    patches: [
      {
        file: 'core/acquire/pending-acquire.ts',
        find: '} else if (wasSent || this.uncertain || this.place) {',
        replace: '} else if (this.uncertain) {',
      },
    ],
  },
  {
    name: 'a handoff is accepted without checking its lease',
    cells: ['27R'],
    patches: [
      {
        file: 'backends/shared/queue-entry.ts',
        find: 'aliveUntil === lastHeartbeat.aliveUntil',
        replace: 'true',
      },
    ],
  },
  {
    name: 'all calls are sent at once, before the renewals',
    cells: ['29R', '29P'],
    patches: [
      {
        file: 'core/backend-calls/request-limiters.ts',
        find: 'new RequestLimiter(this.clock, capacity,',
        replace: 'new RequestLimiter(this.clock, capacity * Infinity,',
      },
      // The batches of Redis have a limit of their own.
      {
        file: 'core/backend-calls/group-commit.ts',
        find: 'this.entries >= MAX_PIPELINED_ENTRIES',
        replace: 'this.entries >= MAX_PIPELINED_ENTRIES * Infinity',
      },
    ],
  },
  {
    name: 'a lock loss is not reported',
    cells: ['5R'],
    patches: [
      {
        file: 'core/lease/held-lock.ts',
        find: "(this as Mutable).state = 'lost';",
        replace: 'if (reason) return true;',
      },
    ],
  },
  {
    name: 'health ignores failing requests',
    cells: ['14R', '14P'],
    patches: [
      {
        file: 'core/health/request-monitor.ts',
        find: 'MIN_FAILURES = 3',
        replace: 'MIN_FAILURES = Infinity',
      },
    ],
  },
  {
    name: 'health never recovers',
    cells: ['14R'],
    patches: [
      { file: 'core/health/request-monitor.ts', find: 'this.series.size === 0 ||', replace: 'true ||' },
      { file: 'core/health/health-checker.ts', find: 'requests.probeSucceeded()', replace: 'undefined' },
    ],
  },
  {
    name: 'a reader removes a lock that looks expired',
    cells: ['33R', '33P'],
    patches: [
      {
        file: 'core/server/server-locks.ts',
        find: 'this.backend.inspect(canonical)',
        replace: `(async () => {
          const sentAtMs = performance.now();
          const found = await this.backend.inspect(canonical);
          if (performance.now() - sentAtMs > found?.holders[0]?.expiresInMs) await this.backend.evict(canonical);
          return found;
        })()`,
      },
    ],
  },
  {
    name: 'a dropped schema is not recreated',
    cells: ['34P', '34Y'],
    patches: [
      { file: 'backends/shared/sql/schema-recovery.ts', find: 'statement.catch(this.onError);', replace: '' },
    ],
  },
  {
    name: 'a missing lock counts as renewed',
    cells: ['35R', '34R'],
    patches: [
      {
        file: 'core/lease/lease-renewer.ts',
        find: "if (result === 'gone') return this.lose(hold, 'gone');",
        replace: "if (result === 'gone') result = 'renewed';",
      },
    ],
  },
  {
    name: 'a late batch ignores tombstones',
    cells: ['36P', '36Y'],
    patches: [
      {
        file: 'backends/postgres/routines/scripts.generated.ts',
        find: ' AND l.marked_until <= v_now',
        replace: '',
      },
      {
        file: 'backends/mysql/routines/scripts.generated.ts',
        find: 'IF v_is_unusual OR NOT v_are_alive THEN',
        replace: 'IF NOT v_are_alive THEN',
      },
    ],
  },
  {
    name: 'writes acknowledged by the primary alone',
    cells: ['38G'],
    patches: [
      {
        file: 'backends/mongodb/connection/command-runner.ts',
        find: "w: 'majority', j: true",
        replace: 'w: 1, j: true',
      },
    ],
  },
  {
    name: 'the health check stays with a demoted Redis',
    cells: ['39R', '39L'],
    patches: [{ file: 'backends/redis/servers/single-primary.ts', find: 'this.onDemoted();', replace: '' }],
  },
  {
    name: 'the health check stays with a demoted database',
    cells: ['39Y', '39P'],
    patches: [
      {
        file: 'backends/shared/sql/dead-connections.ts',
        find: 'this.demotedAtMs = this.clock.now();',
        replace: '',
      },
    ],
  },
  {
    name: 'dead connections to cluster replicas are kept',
    cells: ['40C'],
    patches: [
      {
        file: 'backends/redis/client/redis-connection.ts',
        find: "client.nodes('all')",
        replace: "client.nodes('master')",
      },
    ],
  },
  {
    name: 'a ZooKeeper waiter relies on its watch',
    cells: ['11Z'],
    patches: [
      {
        file: 'backends/zookeeper/predecessor-watcher.ts',
        find: 'if (isRejection(error, Code.noNode)) this.listener.onChange();',
        replace: 'void error;',
      },
    ],
  },
  {
    name: 'a stall uses up the timeouts',
    cells: ['41P', '41Y', '41E', '41Z'],
    patches: [
      {
        file: 'common/time/timeouts.ts',
        find: 'after(limitMs / 2, () => after(TIMEOUT_DEFERRAL_MS, onTimeout))',
        replace: 'onTimeout()',
      },
      {
        file: 'common/time/timeouts.ts',
        find: 'limitMs / 2,\n    background,',
        replace: 'limitMs, background,',
      },
      {
        file: 'common/time/timeout-queue.ts',
        find: 'timeout.dueAtMs = nowMs + this.halfMs;',
        replace: 'timeout.dueAtMs += this.halfMs;',
      },
    ],
  },
];

export function patchesOf(name: string): readonly Patch[] {
  const mutant = MUTANTS.find((candidate) => candidate.name === name);
  if (!mutant) throw new Error(`There is no mutant "${name}".`);
  return mutant.patches;
}
