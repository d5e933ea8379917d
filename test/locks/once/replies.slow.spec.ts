/** Which replies count as the handler's own. A Subject stands for a shared connection, which has its own async context. */
import { createRequire } from 'node:module';
import { describe, expect, jest, test } from '@jest/globals';
import { Res } from '@nestjs/common';
import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import { catchError, of, Subject } from 'rxjs';
import { closeLater } from '../../support/apps/http-app.js';
import { until } from '../../support/until.js';
import { failure, GUARDS, outcomeOf } from './transport-table.js';
import { EXPRESS, serveHandler, type Carrier } from './transports.js';

declare const NEST_MAJOR: number;

interface Reply {
  status(code: number): { send(): unknown };
}

const hour = { within: '1h' } as const;
const INJECTED: Carrier = {
  ...EXPRESS,
  async connect(module) {
    // Jest cannot require this ES module, and no request here has a cookie.
    const injector = createRequire(`${process.cwd()}/package.json`).resolve('light-my-request');
    jest.doMock(createRequire(injector).resolve('cookie'), () => ({}));
    const { FastifyAdapter } = await import('@nestjs/platform-fastify');
    const app = module.createNestApplication<NestFastifyApplication>(new FastifyAdapter(), { logger: false });
    await closeLater(app).init();
    return { send: async () => (await app.inject({ method: 'POST', url: '/' })).statusCode < 400 };
  },
};

describe.each(GUARDS)('the once-per-key $kind', ({ guard }) => {
  // To save time, Fastify runs only on the newest Nest.
  if (NEST_MAJOR === 12)
    test.each([
      [200, 'done'],
      [500, 'free'],
    ])("takes a %d for Fastify's inject() as %s", async (status, outcome) => {
      const handler = { parameters: [Res()], run: (reply: Reply) => void reply.status(status).send() };
      const app = await serveHandler(INJECTED, handler, [guard(hour)]);
      await app.client.send();
      expect(await outcomeOf(app.locks)).toBe(outcome);
    });

  test.each([true, false])(
    'frees the key after a 500 from the callback of a shared connection (Observable: %s)',
    async (isObservable) => {
      const remote = new Subject<string>();
      const run = (reply: Reply): unknown => {
        const sendError = (): void => void reply.status(500).send();
        if (isObservable) return remote.pipe(catchError(() => of(sendError())));
        return new Promise((resolve) => {
          remote.subscribe({ error: () => resolve(sendError()) });
        });
      };
      const handler = { parameters: [Res({ passthrough: true })], isObservable, run };
      const app = await serveHandler(EXPRESS, handler, [guard(hour)]);
      const sent = app.client.send();
      await until(() => remote.observed, 'the handler runs');
      remote.error(failure);
      expect([await sent, await outcomeOf(app.locks)]).toEqual([false, 'free']);
    },
  );
});
