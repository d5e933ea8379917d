import { Injectable, type Provider } from '@nestjs/common';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import type { Choices } from '../choices.js';
import type { Instance, ModuleParts, Role } from '../instance.js';
import { limitOfRequests } from '../oracles/deadline-oracle.js';
import { MessageOracle, type Payload } from '../oracles/message-oracle.js';
import type { Violation } from '../report.js';
import type { RunContext } from '../run-context.js';
import type { Workload } from './workload.js';

/** A planned failure is redelivered soon, and none uses up the deliveries of a message. */
const QUEUE_OPTIONS = { backoff: '200ms', maxDeliveries: 100 } as const;
const TAKE_WAIT_MS = 2_000;

interface Job extends Payload {
  readonly workMs: number;
  readonly failsFirst: boolean;
}

function hasQueue(index: number): boolean {
  return index % 4 === 3;
}

function queueOf(index: number): string {
  return `v${index}-jobs`;
}

/** Every fourth victim pushes to a queue, and receives from it with `@Consumes` and `take`. The rival consumes it too. */
export class MessageWorkload implements Workload {
  private readonly oracle: MessageOracle;

  constructor(
    private readonly context: RunContext,
    private readonly victims: number,
  ) {
    this.oracle = new MessageOracle(context.report, context.features.ttlMs);
  }

  partsOf({ name, index, isRival }: Role): ModuleParts | undefined {
    const owners = (isRival ? [...Array(this.victims).keys()] : [index]).filter(hasQueue);
    if (owners.length === 0) return undefined;
    const providers = owners.map((owner) => this.consumerOf(name, queueOf(owner), isRival ? 1 : 3));
    return { imports: [QueueModule.forRoot(QUEUE_OPTIONS)], providers };
  }

  async run(victim: Instance): Promise<void> {
    if (!hasQueue(victim.index)) return;
    await Promise.all([this.produce(victim, 'keyed'), this.produce(victim, 'plain'), this.take(victim)]);
  }

  outstanding(): Violation[] {
    return this.oracle.outstanding();
  }

  private async produce(victim: Instance, kind: 'keyed' | 'plain'): Promise<void> {
    const { context } = this;
    const choices = context.choices(`${victim.name} ${kind} messages`);
    let predecessor: string | undefined;
    for (let round = 0; await context.pause(choices.ms(100, 3_000)); round++) {
      const name = `${victim.name}/${kind}-${round}`;
      // A blocked key keeps its later messages waiting, so each key has only a few.
      const key = kind === 'keyed' ? `key-${Math.floor(round / 5)}` : undefined;
      if (key === undefined || round % 5 === 0) predecessor = undefined;
      await this.push(victim, { name, predecessor, ...drawWork(choices) }, key);
      predecessor = name;
    }
  }

  /** Repeats the push with `dedupe` until it is confirmed, as the manual advises. */
  private async push(victim: Instance, job: Job, key: string | undefined): Promise<void> {
    const { context } = this;
    const options = { dedupe: { id: job.name }, ...(key !== undefined && { key }) };
    do {
      try {
        const push = victim.app.get(QueueService).push(queueOf(victim.index), job, options);
        await context.deadlines.watch(job.name, 'push', limitOfRequests(4), push);
        return this.oracle.confirmPush(job.name);
      } catch (error) {
        context.failed(victim, job.name, error);
      }
    } while (await context.pause(500));
  }

  private async take(victim: Instance): Promise<void> {
    const { context } = this;
    const queue = queueOf(victim.index);
    const choices = context.choices(`${victim.name} takes`);
    while (await context.pause(choices.ms(100, 3_000))) {
      let subject = queue;
      try {
        const take = victim.app.get(QueueService).take<Job>(queue, { wait: TAKE_WAIT_MS });
        const message = await context.deadlines.watch(queue, 'take', TAKE_WAIT_MS + limitOfRequests(4), take);
        if (!message) continue;
        subject = message.data.name;
        if (!(await this.handle(`${victim.name}.take`, message))) await message.nack();
        else if (await message.ack()) this.oracle.confirmAck(subject);
      } catch (error) {
        context.failed(victim, subject, error);
      }
    }
  }

  private consumerOf(consumer: string, queue: string, concurrency: number): Provider {
    const handle = (message: Message<Job>): Promise<boolean> => this.handle(consumer, message);

    @Injectable()
    class Consumer {
      @Consumes(queue, { concurrency })
      async consume(message: Message<Job>): Promise<void> {
        if (!(await handle(message))) throw new Error('a planned failure');
      }
    }
    return Consumer;
  }

  /** Resolves with whether the work succeeded. */
  private async handle(
    consumer: string,
    { id, data, fence, signal, deliveries }: Message<Job>,
  ): Promise<boolean> {
    const delivery = { consumer, id, data, fence, signal };
    this.context.report.counts.messages++;
    this.oracle.begin(delivery);
    await this.context.pause(data.workMs);
    const hasSucceeded = !data.failsFirst || deliveries > 1;
    this.oracle.end(delivery, hasSucceeded);
    return hasSucceeded;
  }
}

function drawWork(choices: Choices): Pick<Job, 'workMs' | 'failsFirst'> {
  const workMs = choices.chance(0.02) ? choices.ms(10_000, 45_000) : choices.ms(20, 1_500);
  return { workMs, failsFirst: choices.chance(0.1) };
}
