/** Records the effects of handlers, among them those on another microservice. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Controller } from '@nestjs/common';
import {
  ClientProxyFactory,
  EventPattern,
  MessagePattern,
  Payload,
  type ClientProxy,
} from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { isObservable, lastValueFrom, tap } from 'rxjs';
import { Gate } from '../../support/gate.js';
import { tcpOptions } from './transports.js';

export const FAILED = 'failed';

/** A store of the application, which its own interceptor enters. */
export const tenants = new AsyncLocalStorage<string>();

/** The view of one call of a handler. */
export class Probe {
  readonly effects: string[] = [];
  /** The point at which the call waits until its client has left. */
  stopsAt: string | undefined;
  isStopped = false;
  /** Whether the Observable of a call that stops has run to its end. */
  hasCompleted = false;
  readonly resumed = new Gate();
  /** The arguments of the transport. */
  args: unknown;
  /** The number of callbacks that are still due. */
  pending = 0;

  constructor(
    readonly route: string,
    readonly remote: ClientProxy,
  ) {}

  note(effect: string): void {
    this.effects.push(effect);
  }

  /** Notes that the work fails, and returns its error. */
  failure(error = new Error('the work failed')): Error {
    this.note(FAILED);
    return error;
  }

  /** Takes one turn of the event loop, or longer if the call stops here. */
  async pass(point: string): Promise<void> {
    this.pending++;
    this.isStopped ||= point === this.stopsAt;
    await (point === this.stopsAt ? this.resumed.opened : nextTurn());
    this.pending--;
  }

  /** Leaves the result untouched unless the client leaves. */
  follow(result: unknown): unknown {
    if (!this.stopsAt || !isObservable(result) || 'connect' in result) return result;
    return result.pipe(tap({ complete: () => (this.hasCompleted = true) }));
  }

  later(callback: () => unknown): void {
    void this.pass('work').then(callback);
  }
}

/** Starts the other microservice, which notes each message at the probe of the route that it names. */
export async function startRemote(probes: ReadonlyMap<string, Probe>) {
  @Controller()
  class Remote {
    @EventPattern('event')
    onEvent(@Payload() route: string): void {
      probes.get(route)?.note('event');
    }

    @MessagePattern('message')
    async onMessage(@Payload() route: string): Promise<unknown> {
      probes.get(route)?.note('message');
      await probes.get(route)?.pass('work');
      return { text: 'remote' };
    }
  }
  const options = await tcpOptions();
  const module = await Test.createTestingModule({ controllers: [Remote] }).compile();
  const app = module.createNestMicroservice({ ...options, logger: false });
  await app.listen();
  const client = ClientProxyFactory.create(options);
  await client.connect();
  return {
    client,
    /** Resolves when everything that was sent before has arrived. */
    flush: () => lastValueFrom(client.send<unknown>('message', '')),
    close: async () => (await client.close(), app.close()),
  };
}
