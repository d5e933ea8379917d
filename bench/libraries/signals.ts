import { Redis } from 'ioredis';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { SignalService } from 'nestjs-interlock/signals';

/** The operations that the signal scenario needs. */
export interface Signals {
  wait(name: string): Promise<unknown>;
  /** Resolves when all waiters are subscribed. */
  ready(): Promise<unknown>;
  broadcast(name: string, data: object): Promise<unknown>;
}

function openInterlock(url: string): Signals {
  const service = new SignalService(new LockService(redis(url), { prefix: 'interlock' }));
  return {
    wait: (name) => service.wait(name, { timeout: '10s' }),
    // subscriptions are registered in order
    ready: () => service.tryWait('nothing', { timeout: 0 }),
    broadcast: (name, data) => service.broadcast(name, data),
  };
}

/** One message per process, without timeouts, acknowledgements or loss detection. */
function openPubSub(url: string): Signals {
  const sender = new Redis(url);
  const ear = new Redis(url);
  const waiting: ((data: unknown) => void)[] = [];
  const subscribed = ear.subscribe('signals');
  ear.on('message', (_channel: string, text: string) => {
    for (const resolve of waiting.splice(0)) resolve(JSON.parse(text));
  });
  return {
    wait: () =>
      new Promise((resolve) => {
        waiting.push(resolve);
      }),
    ready: () => subscribed,
    broadcast: (_name, data) => sender.publish('signals', JSON.stringify(data)),
  };
}

export const signallers = { interlock: openInterlock, 'Pub/Sub': openPubSub };

export type Signaller = keyof typeof signallers;
