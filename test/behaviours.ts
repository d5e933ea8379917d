/**
 * The numbered requirements. A test's title starts with the numbers that it covers: `[12] a release between …`.
 * `coverage-of-behaviours.spec.ts` fails for a requirement without a test.
 */
export const BEHAVIOURS: ReadonlyMap<number, string> = new Map([
  // basics
  [1, 'a free key is acquired; a single attempt on a held key returns without throwing'],
  [2, 'a released key is available immediately; keys are independent'],
  [3, 'an invalid call is rejected before any request is sent'],
  [4, 'unusual keys neither collide nor cause errors'],
  [5, 'prefixes isolate services'],
  [6, '100 contenders, in one process or several, all acquire the lock, one at a time'],
  [7, 'the result or error of guarded code is preserved, even if the release fails'],
  [8, 'a disposed lease is released once'],
  // waiting
  [9, 'a wait times out neither early nor late'],
  [10, 'an abort ends a wait at once, and leaves nothing behind'],
  [11, 'an abort or a time-out in the moment of the grant leaves no lock without an owner'],
  [12, 'a release before the waiter subscribes is not missed'],
  [13, 'a waiter that gives up does not stop notifications to the others'],
  [14, 'waiters make progress without notifications'],
  [15, 'many waiters cost the server little'],
  [16, 'a crashed holder is replaced when its TTL expires'],
  // lease and loss
  [17, 'a lease ends without renewal, and lasts with it'],
  [18, 'renewals do not overlap, and never become a hot loop'],
  [19, 'a lease that was released or never granted is not renewed'],
  [20, 'one failed renewal is no loss'],
  [21, 'an eviction is detected within one renewal'],
  [22, 'with an unresponsive server, the loss is reported before the lease expires'],
  [23, 'a loss is also reported to late listeners; a release is not a loss'],
  [24, 'there are no unhandled rejections'],
  [25, 'a blocked event loop is noticed before the next step'],
  [26, 'a granted lease has time remaining, on the server too'],
  [27, 'an extension sets the requested TTL or reports failure'],
  [28, 'a thousand leases are renewed in a few calls'],
  // ownership
  [29, 'a stale holder cannot affect the lock'],
  [30, 'a late or repeated release reports the correct outcome'],
  [31, 'a lease can be handed to another process'],
  [32, 'operators can inspect locks and force their release'],
  [33, 'a shutdown leaves nothing behind'],
  // reentrancy
  [34, 'a lock is reentrant for its holder, but not for concurrent callers'],
  [35, 'reentrancy does not change the lock, and requires an open scope'],
  // order
  [36, 'first come, first served'],
  [37, 'a waiter that crashed or left does not block the queue'],
  [38, 'clock skew and immediate reacquisition do no harm'],
  // sharing
  [39, 'concurrent readers or one writer, without starvation'],
  [40, 'a weaker lock inside a stronger one, never the other way round'],
  [41, 'readers do not depend on one another'],
  [42, 'permits are limited, reclaimed and granted in FIFO order'],
  // several keys, fences, replicas
  [43, 'multiple keys are acquired all or nothing'],
  [44, 'a majority of nodes decides, and no node keeps leftovers'],
  [45, 'slot migration, failover and script loss are transparent or cause a descriptive error'],
  [46, 'a grant needs the configured number of replica acknowledgements'],
  [47, 'fencing tokens increase, and a stale one is rejected'],
  // SQL
  [48, 'tables are created once, and deleting rows does not reset fencing tokens'],
  [49, 'pools and poolers cause no deadlock, broken connection or unreported loss of notifications'],
  // Nest
  // leadership, jobs
  [51, 'there is one leader at a time, with increasing terms and timely failover'],
  [52, 'elections survive faults, and the end of each term is reported once'],
  [53, 'late subscribers learn the current leader; conflicting settings are rejected'],
  [54, 'each tick has its run, and each shard its owner'],
  [55, 'jobs finish before shutdown, and a class that is provided twice runs once'],
  [56, 'nothing guarded runs without its lock'],
  [57, 'decorators work on every kind of provider and method, in any order'],
  [58, "errors of the body are the body's own"],
  [59, 'gauges return to zero'],
]);
