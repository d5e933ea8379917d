/** The Redis store for latches, barriers and counters: one script per operation. `prelude.lua` documents the keys. */
import { keyFamily } from '../../../spi/key-family.js';
import type { ChannelSubscription, RedisLink } from '../../../spi/server-link.js';
import { runInTime } from '../../../storage/deadlines/deadline.js';
import type { TopicEmitter } from '../../topic-emitter.js';
import type {
  Arrival,
  LatchState,
  ReserveResult,
  BarrierStatus,
  LatchStore,
  AddResult,
} from '../../latch-store.js';
import { scripts } from './scripts.generated.js';

/** Polling only covers lost notifications. */
const POLL_MS = 1_000;

const script = (...parts: string[]): string => parts.join('\n');
const SCRIPTS = {
  openLatch: script(scripts.prelude, scripts.openLatch),
  countDown: script(scripts.prelude, scripts.countDown),
  readLatch: script(scripts.prelude, scripts.readLatch),
  arrive: script(scripts.prelude, scripts.barrier, scripts.arrive),
  leave: script(scripts.prelude, scripts.barrier, scripts.leave),
  reset: script(scripts.prelude, scripts.reset),
  add: script(scripts.prelude, scripts.add),
  value: script(scripts.prelude, scripts.value),
  remove: script(scripts.prelude, scripts.remove),
  reserve: script(scripts.prelude, scripts.reserve),
};

type Kind = 'latch' | 'barrier' | 'count' | 'ids';
type Scalar = string | number;

export class RedisLatchStore implements LatchStore {
  readonly pollMs = POLL_MS;
  readonly maxCount = Infinity;
  private readonly subscription: ChannelSubscription;

  constructor(
    private readonly link: RedisLink,
    topics: TopicEmitter,
  ) {
    this.subscription = link.listen(topics);
  }

  async openLatch(
    key: string,
    id: string,
    count: number,
    ttlMs: number,
  ): Promise<LatchState & { isNew: boolean }> {
    const [initial, left, isNew] = await this.run('openLatch', 'latch', key, [id, count, ttlMs]);
    return { count: Number(initial), left: Number(left), isNew: Number(isNew) === 1 };
  }

  async countDown(key: string, id: string, part: string, notAfterMs?: number): Promise<number | undefined> {
    const [left] = await this.run('countDown', 'latch', key, [id, part], notAfterMs);
    return Number(left) < 0 ? undefined : Number(left);
  }

  async readLatch(key: string, topic: string): Promise<LatchState | undefined> {
    const [count, left] = await this.run('readLatch', 'latch', key, [this.subscriberOf(topic)]);
    return count === undefined ? undefined : { count: Number(count), left: Number(left) };
  }

  async arrive(key: string, arrival: Arrival, topic: string): Promise<BarrierStatus> {
    const args = [...argsOf(arrival), this.subscriberOf(topic), arrival.endedRound];
    return statusOf(await this.run('arrive', 'barrier', key, args));
  }

  async leave(key: string, arrival: Arrival, breaksMs: number): Promise<BarrierStatus> {
    return statusOf(await this.run('leave', 'barrier', key, [...argsOf(arrival), breaksMs]));
  }

  async reset(key: string, round: number): Promise<boolean> {
    const [reset] = await this.run('reset', 'barrier', key, [round]);
    return Number(reset) === 1;
  }

  async add(key: string, id: string, by: bigint, fence: string): Promise<AddResult> {
    const [isDone, number = 0] = await this.run('add', 'count', key, [id, String(by), fence]);
    return Number(isDone) === 1 ? { value: BigInt(number) } : { refused: BigInt(number) };
  }

  async value(key: string): Promise<bigint> {
    const [value = 0] = await this.run('value', 'count', key);
    return BigInt(value);
  }

  async remove(key: string, notAfterMs?: number): Promise<boolean> {
    const [removed] = await this.run('remove', 'count', key, [], notAfterMs);
    return Number(removed) === 1;
  }

  async reserve(key: string, count: number): Promise<ReserveResult> {
    const [first = '', waitUs] = await this.run('reserve', 'ids', key, [count]);
    return first === '' ? { waitMs: Number(waitUs) / 1_000 } : { first: BigInt(first) };
  }

  close(): void {
    this.subscription.close();
  }

  private async run(
    operation: keyof typeof SCRIPTS,
    kind: Kind,
    key: string,
    args: readonly Scalar[] = [],
    notAfterMs?: number,
  ): Promise<readonly Scalar[]> {
    const step = {
      what: `${DESCRIPTIONS[operation]} ${key}`,
      script: SCRIPTS[operation],
      keys: keyFamily(this.link, `{${key}}:${kind}:1`),
      given: args.map(String),
    };
    const reply = await runInTime(this.link, step, notAfterMs);
    return Array.isArray(reply) ? (reply as Scalar[]) : [reply as Scalar];
  }

  /** Returns the address at which this process is notified of a topic. */
  private subscriberOf(topic: string): string {
    const { channel, mark } = this.subscription;
    return topic === '' ? '' : `${channel}|${mark}${topic}`;
  }
}

const DESCRIPTIONS: Readonly<Record<keyof typeof SCRIPTS, string>> = {
  openLatch: 'open the latch',
  countDown: 'count down the latch',
  readLatch: 'read the latch',
  arrive: 'arrive at the barrier',
  leave: 'leave the barrier',
  reset: 'reset the barrier',
  add: 'add to the counter',
  value: 'read the counter',
  remove: 'remove the counter',
  reserve: 'reserve ids of',
};

function argsOf({ id, parties, ttlMs, round }: Arrival): Scalar[] {
  return [id, parties, ttlMs, round];
}

function statusOf([kind, round, number]: readonly Scalar[]): BarrierStatus {
  return { kind: kind as BarrierStatus['kind'], round: Number(round), number: Number(number) };
}
