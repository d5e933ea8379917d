/** The checks of the transport table, and the failures that every transport has. */
import { describe, expect, test } from '@jest/globals';
import { UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { catchError, concat, firstValueFrom, filter, of, throwError } from 'rxjs';
import {
  OncePerKey,
  OncePerKeyInterceptor,
  type LockService,
  type OncePerKeyOptions,
} from 'nestjs-interlock';
import { recordLog } from '../../support/apps/log-recorder.js';
import { until } from '../../support/until.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import { serveHandler, type Carrier, type Client, type Handler } from './transports.js';

/** One way to fail. The handler fails if its first argument says so, and otherwise succeeds in the same way. */
export interface Way extends Omit<Handler, 'run'> {
  readonly name: string;
  readonly run: (fails: boolean, ...args: never[]) => unknown;
  readonly inner?: NestInterceptor;
  /** Whether the client may see a success although the work has failed. */
  readonly isHidden?: true;
}

export const log = recordLog();
export const failure = new Error('the work failed');
export const GUARDS = [
  { kind: 'decorator', guard: (options: OncePerKeyOptions) => OncePerKey('k', options) },
  {
    kind: 'interceptor',
    guard: (options: OncePerKeyOptions) => UseInterceptors(OncePerKeyInterceptor.on('k', options)),
  },
];

const promise = async (fails: boolean) => (fails ? Promise.reject(failure) : 'done');
const observable = (fails: boolean) => (fails ? throwError(() => failure) : of('done'));
const apology: NestInterceptor = {
  intercept: (_, next) => next.handle().pipe(catchError(() => of('sorry'))),
};

export const EVERYWHERE: readonly Way[] = [
  {
    name: 'throws',
    run: (fails) => {
      if (fails) throw failure;
      return 'done';
    },
  },
  { name: 'rejects', run: promise },
  { name: 'returns an Observable that fails', isObservable: true, run: observable },
  { name: 'fails after a value', isObservable: true, run: (fails) => concat(of('begun'), observable(fails)) },
  { name: 'resolves with an Observable that fails', run: async (fails) => observable(fails) },
  { name: 'returns an Error', isHidden: true, run: (fails) => (fails ? failure : 'done') },
  { name: 'has its rejection replaced', isHidden: true, inner: apology, run: promise },
  {
    name: "has its Observable's error replaced",
    isHidden: true,
    inner: apology,
    isObservable: true,
    run: observable,
  },
];

/** The state of the key once no call holds it. */
export async function outcomeOf(locks: LockService): Promise<string> {
  const state = async (): Promise<string> => (await locks.inspectOnce('k'))?.state ?? 'free';
  await until(async () => (await state()) !== 'running', 'the call has ended');
  return state();
}

async function sendDuplicate({ client, locks }: { client: Client; locks: LockService }): Promise<void> {
  await Promise.all([
    firstValueFrom(locks.events$.pipe(filter(({ type }) => type === 'skipped'))),
    client.send(),
  ]);
}

/** A sampled run takes every third cell, at an offset that moves from column to column. */
const SAMPLE_STEP = 3;
let columns = 0;

function cellsOf(cells: readonly Way[]): Way[] {
  const offset = columns++ % Math.min(SAMPLE_STEP, cells.length);
  return cells.filter((_, row) => !IS_SAMPLED || row % SAMPLE_STEP === offset);
}

export function describeFailures(carrier: Carrier, ways: readonly Way[]): void {
  describe.each(GUARDS)(`on ${carrier.name}, with the $kind, a retry runs after a handler`, ({ guard }) => {
    test.each(cellsOf(ways))('$name', async (way) => {
      let fails = true;
      const app = await serveHandler(carrier, { ...way, run: (...args) => way.run(fails, ...args) }, [
        guard({ within: '1h', onDuplicate: 'skip' }),
        UseInterceptors(...(way.inner ? [way.inner] : [])),
      ]);
      const first = await app.client.send();
      if (!way.isHidden) expect(first).not.toBe(true);
      await until(() => app.calls.count === 1, 'the handler runs');
      expect(await outcomeOf(app.locks)).toBe('free');

      fails = false;
      expect(await app.client.send()).not.toBe(false);
      await until(() => app.calls.count === 2, 'the retry runs');
      expect(await outcomeOf(app.locks)).toBe('done');

      await sendDuplicate(app);
      expect([app.calls.count, log.warn]).toEqual([2, []]);
    });
  });
}

/** @param expects whether a client expects a result: always, if the handler returns one, or never */
export function describeEmptyAnswers(carrier: Carrier, expects: 'always' | 'if returned' | 'never'): void {
  const warning = [expect.stringMatching(/^Host.run answered a duplicate with nothing.*onDuplicate/)];

  describe.each(variants(GUARDS, columns++ % GUARDS.length))(
    `on ${carrier.name}, the default skip of the $kind`,
    ({ guard }) => {
      const start = (result: unknown) =>
        serveHandler(carrier, { run: () => result }, [guard({ within: '1h' })]);
      async function sendFirst({ client, calls, locks }: Awaited<ReturnType<typeof start>>): Promise<void> {
        await client.send();
        await until(() => calls.count === 1, 'the handler runs');
        await outcomeOf(locks);
      }

      test.each(expects === 'always' ? ['done'] : ['done', undefined])(
        'warns once if the client misses the result %s',
        async (result) => {
          const app = await start(result);
          await sendFirst(app);
          expect(log.warn).toEqual([]);
          await sendDuplicate(app);
          await sendDuplicate(app);
          expect(log.warn).toEqual(result && expects !== 'never' ? warning : []);
        },
      );

      test('is judged as soon as possible if the first call ran elsewhere', async () => {
        const app = await start('done');
        await app.locks.once('k', { within: '1h' }, () => undefined);
        await sendDuplicate(app);
        expect(log.warn).toEqual(expects === 'always' ? warning : []);
        await app.locks.clearOnce('k');
        await sendFirst(app);
        expect(log.warn).toEqual(expects === 'never' ? [] : warning);
      });
    },
  );
}
