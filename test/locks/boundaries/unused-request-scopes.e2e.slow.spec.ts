/** Needs a process in which nothing has used `holdUntil: 'request'`. */
import { expect, test } from '@jest/globals';
import { Controller, Get } from '@nestjs/common';
import { LockModule, LockService } from 'nestjs-interlock';
import { enclosingRequestScopes } from '../../../lib/core/boundaries/request-scope.js';
import { serve } from '../../support/apps/http-app.js';

test("a handler stops paying for holdUntil: 'request' until the application uses it", async () => {
  @Controller()
  class Api {
    @Get('busy') busy(): number {
      return enclosingRequestScopes().length;
    }

    @Get('rare') rare(): Promise<string> {
      return locks.using('k', { holdUntil: 'request' }, () => 'held');
    }
  }
  const { app, get } = await serve({ imports: [LockModule.forRoot()], controllers: [Api] });
  const locks: LockService = app.get(LockService);
  for (let request = 0; request < 1_000; request++) expect((await get('/busy')).body).toBe(1);
  expect((await get('/busy')).body).toBe(0);
  expect((await get('/rare')).body).toBe('held');
  expect((await get('/busy')).body).toBe(1);
});
