import { jest } from '@jest/globals';
import { EtcdFailure } from '../../../lib/backends/etcd/client/etcd-failure.js';
import type { Method } from '../../../lib/backends/etcd/client/grpc.js';
import { Member } from '../../../lib/backends/etcd/client/member.js';
import type { Clock } from '../../../lib/common/time/clock.js';

const { send: original } = Member.prototype;

type Handler = (send: () => Promise<object>) => Promise<object>;

/** Wraps the next `times` calls of a method, from any client. Ends with `jest.restoreAllMocks()`. */
export function intercept(method: Method, handle: Handler, times = 1): void {
  let left = times;
  jest.spyOn(Member.prototype, 'send').mockImplementation(function (this: Member, ...args) {
    const send = (): Promise<object> => original.apply(this, args);
    return args[0] === method && left-- > 0 ? handle(send) : send();
  });
}

/** Runs `work` between the execution of the next call and its response, as if the caller were paused. */
export function pauseAfter(method: Method, work: () => Promise<unknown>): void {
  intercept(method, async (send) => {
    const response = await send();
    await work();
    return response;
  });
}

/** Rejects like a call that ended with this gRPC status message. */
export function failWith(details: string): Promise<never> {
  return Promise.reject(EtcdFailure.of({ details }));
}

/** Keeps local deadlines from passing, while timers still fire. Returns a function that resumes the clock. */
export function stopClock(clock: Clock): () => void {
  const nowMs = clock.now();
  const spy = jest.spyOn(clock, 'now').mockReturnValue(nowMs);
  return () => spy.mockRestore();
}
