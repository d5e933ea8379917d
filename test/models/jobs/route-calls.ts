/**
 * Routes call a scheduled method on any instance, through restarts and short outages. A call that succeeds is followed
 * by a run of every shard, no call causes two, and the calls that every instance makes cause no manual run.
 */
import type { Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, Sharded, type Shard } from 'nestjs-interlock';
import { afterRoute, asRoute } from '../../jobs/support/as-route.js';
import { providerWith } from '../../jobs/support/provider-with.js';
import { Random } from '../simulator/random.js';
import { Cluster, type Instance } from './cluster.js';

const START_MS = Date.parse('2026-06-01T09:00:00Z');
const EVENTS = 15;
const SHARDS = 4;
/** Long enough for a requested run to start, and for the other owners to run their shards. */
const SETTLE_MS = 40_000;

const KINDS: readonly (() => MethodDecorator[])[] = [
  () => [LeaderOnly()],
  () => [OncePerTick()],
  () => [Sharded({ group: 'job', shards: SHARDS }) as MethodDecorator],
  () => [Locked('job')],
  () => [LeaderOnly(), OncePerTick({ overlap: 'queue' }), Locked('job')],
];

interface Member {
  readonly instance: Instance;
  call(): Promise<unknown>;
}

export async function simulateRouteCalls(seed: number): Promise<{ violations: string[]; trace: string[] }> {
  const random = new Random(seed);
  const below = (limit: number): number => Math.floor(random.next() * limit);
  const store = below(2) === 0 ? 'memory' : 'documents';
  await using cluster = new Cluster(seed, { store, phases: [START_MS] });
  const violations: string[] = [];
  const trace: string[] = [];
  const note = (line: string): unknown => trace.push(`${Date.now() - START_MS} ${line}`);
  const pass = (ms: number): Promise<void> => cluster.passUntil(Date.now() + ms);
  /** The manual runs of each shard since the last event. A job without shards runs all of them. */
  const runs = Array.from({ length: SHARDS }, () => 0);

  const start = async (name: string): Promise<Member> => {
    const work = (shards: readonly Shard[] | undefined): void => {
      const cause = instance.jobs.current?.cause;
      note(`${name} runs, with the cause ${cause}`);
      if (cause !== 'cron') for (const at of shards?.map(({ index }) => index) ?? runs.keys()) runs[at]!++;
    };
    const Job = providerWith(
      [Cron('0 3 * * *', { timeZone: 'UTC' }), ...KINDS[seed % KINDS.length]!()],
      work,
    );
    const instance: Instance = await cluster.start(name, () => [Job]);
    return { instance, call: () => instance.app.get(Job as Type<{ run(): Promise<unknown> }>).run() };
  };
  const members = [await start('a'), await start('b'), await start('c')];
  await pass(SETTLE_MS);

  /** Returns the least and the most manual runs that it may cause. */
  const act = async (event: number): Promise<readonly [number, number]> => {
    const at = below(members.length);
    const { instance, call } = members[at]!;
    const trouble = (['none', 'none', 'timers', 'cut', 'restart'] as const)[below(5)];
    note(`${instance.name}: ${trouble}`);
    if (trouble === 'timers') {
      await cluster.finish(Promise.all(members.map((one) => afterRoute(() => one.call()))));
      return [0, 0];
    }
    if (trouble === 'cut') instance.cut(below(2) === 0 ? 'before' : 'hang');
    const outcome = Promise.allSettled([asRoute(call)]);
    if (trouble === 'restart') await cluster.stop(instance);
    if (trouble === 'cut') await pass(below(4_000)).then(() => instance.heal());
    const [{ status }] = await cluster.finish(outcome);
    note(`the call is ${status}`);
    if (trouble === 'restart') members[at] = await start(`restart-${event}`);
    if (trouble === 'none' && status === 'rejected')
      violations.push(`the call ${event} failed without a cause`);
    return [status === 'fulfilled' ? 1 : 0, 1];
  };

  for (let event = 0; event < EVENTS; event++) {
    runs.fill(0);
    const [least, most] = await act(event);
    await pass(SETTLE_MS + below(1_000));
    if (Math.min(...runs) < least) violations.push(`the call ${event} succeeded without a run`);
    if (Math.max(...runs) > most) violations.push(`the call ${event} ran too often`);
  }
  return { violations, trace };
}
