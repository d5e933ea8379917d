import type { Provider } from '@nestjs/common';

/** A provider whose method `run` has these decorators. */
export function providerWith(
  decorators: MethodDecorator[],
  work: (run: never) => unknown,
  name = 'Job',
): Provider {
  class Job {
    async run(run: never): Promise<unknown> {
      return work(run);
    }
  }
  Object.defineProperty(Job, 'name', { value: name });
  const method = Object.getOwnPropertyDescriptor(Job.prototype, 'run');
  Object.defineProperty(Job.prototype, 'run', Reflect.decorate(decorators, Job.prototype, 'run', method));
  return Job;
}
