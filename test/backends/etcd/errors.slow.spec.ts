import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { runInThisContext } from 'node:vm';
import { EtcdFailure } from '../../../lib/backends/etcd/client/etcd-failure.js';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { Lease } from '../../../lib/backends/etcd/lease.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { busy, failureOf, granted } from '../../support/backends/redis-fixture.js';
import { failWith, intercept, stopClock } from './interception.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start('--max-txn-ops=4');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

it.each([
  ['etcdserver: rpc not supported for learner', true, true],
  ['etcdserver: not capable', true, true],
  ['etcdserver: too many requests', true, true],
  ['auth: permission denied', true, false],
  ['etcdserver: mvcc: database space exceeded', false, false],
  ['etcdserver: request cancelled', false, true],
  ['etcdserver: context deadline exceeded', false, true],
  ['etcdserver: an error of a future release', false, true],
])('classifies "%s" (denied: %s, try another member: %s)', (details, isDenied, shouldFailOver) => {
  expect(EtcdFailure.of({ details })).toMatchObject({ isDenied, shouldFailOver });
});

it('handles a failed extension while another renewal of the batch is in flight', async () => {
  await using fixture = new EtcdFixture(server);
  const { backend } = await fixture.client();
  const one = await granted(backend, fixture.claim());
  const two = await granted(backend, fixture.claim({ key: `${fixture.key}:2` }));
  intercept('KV/Range', () => failWith('etcdserver: request timed out'));
  jest.spyOn(Lease.prototype, 'cover').mockImplementation(() => nextTurn());
  const extended = { ...one, claim: { ...one.claim, ttlMs: 8_000 } };
  // Jest gives each test file a copy of `process`, which receives no events.
  const realProcess = runInThisContext('process') as NodeJS.Process;
  const onUnhandled = jest.fn();
  realProcess.on('unhandledRejection', onUnhandled);
  const outcomes = await backend.renew([extended, two]).catch(String);
  realProcess.off('unhandledRejection', onUnhandled);
  expect(onUnhandled.mock.calls.length).toBe(0);
  expect(outcomes).toEqual(['unknown', 'renewed']);
});

it('removes a claim that etcd applied before it reported NOSPACE', async () => {
  await using fixture = new EtcdFixture(server);
  const { backend } = await fixture.client();
  intercept('KV/Txn', (send) => send().then(() => failWith('etcdserver: mvcc: database space exceeded')));
  expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ certainty: 'denied' });
  expect(await fixture.entries()).toEqual([]);
});

it('fits renewals and heartbeats into a small --max-txn-ops', async () => {
  await using fixture = new EtcdFixture(server);
  const [holder, waiter] = [await fixture.client(), await fixture.client()];
  const keys = Array.from({ length: 11 }, (_, nth) => `${fixture.key}:${nth}`);
  const grants = await Promise.all(keys.map((key) => granted(holder.backend, fixture.claim({ key }))));
  // A stopped clock keeps the waiters queued on a slow machine.
  stopClock(fixture.clock);
  const claims = keys.map((key) => fixture.claim({ key, queue: true }));
  await Promise.all(claims.map((claim) => busy(waiter.backend, claim)));
  expect(await waiter.backend.heartbeatWaiters!(claims)).toEqual(keys.map(() => false));
  await waiter.backend.evict(keys[7]!);
  expect(await holder.backend.renew(grants)).toEqual(keys.map((_, nth) => (nth === 7 ? 'gone' : 'renewed')));
});

it('moves from a learner to a voting member', async () => {
  await using voter = await EtcdServer.start();
  await using learner = await voter.addLearner();
  await using fixture = new EtcdFixture(voter);
  jest.spyOn(Math, 'random').mockReturnValue(0);
  const { backend } = await fixture.start(etcd([learner.url, voter.url]));
  await granted(backend, fixture.claim());
  const spare = { role: 'learner', state: 'up', spare: true };
  expect(await backend.nodes(10_000)).toMatchObject([spare, { role: 'leader', state: 'up' }]);
  intercept('Maintenance/Status', () => failWith('etcdserver: permission denied'), Infinity);
  expect(await backend.nodes(10_000)).toMatchObject([spare, { state: 'up' }]);
});

describe('a user with only the documented privileges', () => {
  let secured: EtcdServer;
  let login: { username: string; password: string };
  beforeAll(async () => {
    secured = await EtcdServer.start('--bcrypt-cost=4');
    login = await secured.enableAuth();
  });
  afterAll(() => secured.stop());

  it.each(['etcdserver: permission denied', 'auth: permission denied'])(
    'starts and is healthy when Maintenance.Status fails with "%s"',
    async (details) => {
      await using fixture = new EtcdFixture(secured);
      intercept('Maintenance/Status', () => failWith(details), Infinity);
      const { backend, proxy } = await fixture.client(login);
      await granted(backend, fixture.claim());
      expect(await backend.nodes(10_000)).toMatchObject([{ state: 'up', role: 'unknown' }]);
      await proxy.refuse();
      expect(await backend.nodes(10_000)).toMatchObject([{ state: 'down' }]);
    },
  );

  it('authenticates again when its token is outdated, in health checks too', async () => {
    await using fixture = new EtcdFixture(secured);
    const { backend } = await fixture.client(login);
    intercept('KV/Txn', () => failWith('auth: revision in header is old'));
    await granted(backend, fixture.claim());
    intercept('Maintenance/Status', () => failWith('etcdserver: invalid auth token'));
    expect(await backend.nodes(10_000)).toMatchObject([{ state: 'up', role: 'leader' }]);
  });
});
