import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-interlock';
import { EventEmitter, on } from 'node:events';
import { guardedApp } from '../../support/apps/guarded-app.js';

it('@Locked rejects generators, which would run after the release', () => {
  const problem =
    /^@Locked is on Rows\.all, but a generator runs only when it is iterated, after the lock is released; /;
  expect(() => {
    class Rows {
      @Locked('k')
      *all(): Generator<number> {
        yield 1;
      }
    }
    return Rows;
  }).toThrow(problem);
  expect(() => {
    class Rows {
      @Locked('k')
      async *all(): AsyncGenerator<number> {
        yield 1;
      }
    }
    return Rows;
  }).toThrow(problem);
});

/** Mimics TypeScript's downlevel async generator: an object whose body runs at the first `next`. */
function compiled(body: () => void): AsyncIterableIterator<void> {
  const step = async (_sent?: unknown): Promise<IteratorResult<void>> => ({ done: true, value: body() });
  return { ...cursor, next: step, return: step, throw: step };
}

/** Mimics a database cursor that is iterated later. */
const cursor: AsyncIterableIterator<void> = {
  next: async () => ({ done: true, value: undefined }),
  [Symbol.asyncIterator]() {
    return this;
  },
};

it('a locked method that returns a generator fails without running it', async () => {
  let ran = false;

  @Injectable()
  class Rows {
    @Locked('k')
    all(): AsyncGenerator<number> {
      return this.each();
    }

    @Locked('k')
    allCompiled(): AsyncIterableIterator<void> {
      return compiled(() => {
        ran = true;
      });
    }

    private async *each(): AsyncGenerator<number> {
      ran = true;
      yield 1;
    }
  }

  const { app } = await guardedApp({ providers: [Rows] });
  await expect(Promise.resolve(app.get(Rows).all())).rejects.toThrow(/generator/);
  await expect(Promise.resolve(app.get(Rows).allCompiled())).rejects.toThrow(/generator/);
  expect(ran).toBe(false);
});

/** Mimics the PubSub iterator of graphql-subscriptions. */
class Subscription implements AsyncIterableIterator<void> {
  async next(): Promise<IteratorResult<void>> {
    return { done: true, value: undefined };
  }

  return(): Promise<IteratorResult<void>> {
    return this.next();
  }

  async throw(error: unknown): Promise<IteratorResult<void>> {
    throw error;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

it.each([
  ['cursor', cursor],
  ['events', on(new EventEmitter(), 'change')],
  ['subscription', new Subscription()],
])('a locked method may return an iterable that is not a generator: %s', async (_name, iterator) => {
  @Injectable()
  class Changes {
    @Locked('k')
    async all(): Promise<AsyncIterator<unknown>> {
      return iterator;
    }
  }

  const { app } = await guardedApp({ providers: [Changes] });
  expect(await app.get(Changes).all()).toBe(iterator);
});
