import type { ChannelSubscription, RedisLink } from '../../../spi/server-link.js';
import type { Bells } from '../../bells.js';
import type { Arrival, LatchState, Reserved, Standing, Steps, Sum } from '../../steps.js';
import { scripts } from './scripts.generated.js';

/** Messages are reliable enough that this is for those that are lost. */
const POLL_MS = 1_000;

const script = (...parts: string[]): string => parts.join('\n');
const SCRIPTS = {
  openLatch: script(scripts.time, scripts.openLatch),
  countDown: script(scripts.time, scripts.countDown),
  lookAtLatch: script(scripts.time, scripts.lookAtLatch),
  arrive: script(scripts.time, scripts.barrier, scripts.arrive),
  leave: script(scripts.time, scripts.barrier, scripts.leave),
  reset: script(scripts.time, scripts.reset),
  add: script(scripts.time, scripts.add),
  value: script(scripts.time, scripts.value),
  remove: script(scripts.time, scripts.remove),
  reserve: script(scripts.time, scripts.reserve),
};

type Kind = 'latch' | 'barrier' | 'count' | 'ids';
type Fact = string | number;

/** Each step is one script. `redis/time.lua` describes the keys. */
export class RedisSteps implements Steps {
  readonly pollMs = POLL_MS;
  readonly mostParts = Infinity;
  private readonly letters: ChannelSubscription;

  constructor(
    private readonly link: RedisLink,
    bells: Bells,
  ) {
    this.letters = link.listen(bells);
  }

  async openLatch(
    key: string,
    id: string,
    count: number,
    ttlMs: number,
  ): Promise<LatchState & { isNew: boolean }> {
    const [had, left, isNew] = await this.run('openLatch', 'latch', key, id, count, ttlMs);
    return { count: Number(had), left: Number(left), isNew: Number(isNew) === 1 };
  }

  async countDown(key: string, id: string, part: string): Promise<number | undefined> {
    const [left] = await this.run('countDown', 'latch', key, id, part);
    return Number(left) < 0 ? undefined : Number(left);
  }

  async lookAtLatch(key: string, topic: string): Promise<LatchState | undefined> {
    const [count, left] = await this.run('lookAtLatch', 'latch', key, this.earOf(topic));
    return count === undefined ? undefined : { count: Number(count), left: Number(left) };
  }

  async arrive(key: string, arrival: Arrival, topic: string): Promise<Standing> {
    const facts = [...factsOf(arrival), this.earOf(topic), arrival.over];
    return standingOf(await this.run('arrive', 'barrier', key, ...facts));
  }

  async leave(key: string, arrival: Arrival, breaksMs: number): Promise<Standing> {
    return standingOf(await this.run('leave', 'barrier', key, ...factsOf(arrival), breaksMs));
  }

  async reset(key: string, round: number): Promise<boolean> {
    const [reset] = await this.run('reset', 'barrier', key, round);
    return Number(reset) === 1;
  }

  async add(key: string, id: string, by: bigint, fence: string): Promise<Sum> {
    const [isDone, number = 0] = await this.run('add', 'count', key, id, String(by), fence);
    return Number(isDone) === 1 ? { value: BigInt(number) } : { refused: BigInt(number) };
  }

  async value(key: string): Promise<bigint> {
    const [value = 0] = await this.run('value', 'count', key);
    return BigInt(value);
  }

  async remove(key: string): Promise<boolean> {
    const [removed] = await this.run('remove', 'count', key);
    return Number(removed) === 1;
  }

  async reserve(key: string, count: number): Promise<Reserved> {
    const [first = '', waitUs] = await this.run('reserve', 'ids', key, count);
    return first === '' ? { waitMs: Number(waitUs) / 1_000 } : { first: BigInt(first) };
  }

  close(): void {
    this.letters.close();
  }

  private async run(
    step: keyof typeof SCRIPTS,
    kind: Kind,
    key: string,
    ...given: Fact[]
  ): Promise<readonly Fact[]> {
    const reply = await this.link.run({
      what: `${WORDS[step]} ${key}`,
      script: SCRIPTS[step],
      keys: [`{${key}}:${kind}:1`],
      given: given.map(String),
    });
    return Array.isArray(reply) ? (reply as Fact[]) : [reply as Fact];
  }

  /** Where this process hears of that. */
  private earOf(topic: string): string {
    const { channel, mark } = this.letters;
    return topic === '' ? '' : `${channel}|${mark}${topic}`;
  }
}

const WORDS: Readonly<Record<keyof typeof SCRIPTS, string>> = {
  openLatch: 'open the latch',
  countDown: 'count down the latch',
  lookAtLatch: 'read the latch',
  arrive: 'arrive at the barrier',
  leave: 'leave the barrier',
  reset: 'reset the barrier',
  add: 'add to the counter',
  value: 'read the counter',
  remove: 'remove the counter',
  reserve: 'reserve ids of',
};

function factsOf({ id, parties, ttlMs, round }: Arrival): Fact[] {
  return [id, parties, ttlMs, round];
}

function standingOf([kind, round, number]: readonly Fact[]): Standing {
  return { kind: kind as Standing['kind'], round: Number(round), number: Number(number) };
}
