import { expect, test } from '@jest/globals';
import { Controller, Injectable, Param, Post } from '@nestjs/common';
import { Locked } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { ClsModule, ClsService } from 'nestjs-cls';
import { Work, type Outcome } from '../replica.js';
import { inside, post, rollOut, useRedis } from '../roll-out.js';

interface Answer extends Outcome {
  /** The user in the request context. */
  readonly user: string;
}

@Injectable()
class Payments {
  constructor(
    private readonly work: Work,
    private readonly context: ClsService,
  ) {}

  @Locked('order:<order>')
  async pay(order: string): Promise<Answer> {
    const outcome = await this.work.on(order);
    return { ...outcome, user: this.context.get<string>('user') };
  }
}

@Controller('orders')
class Orders {
  constructor(
    private readonly payments: Payments,
    private readonly context: ClsService,
  ) {}

  @Post(':id/pay/:user')
  pay(@Param('id') id: string, @Param('user') user: string): Promise<Answer> {
    this.context.set('user', user);
    return this.payments.pay(id);
  }
}

const server = useRedis();
const app = {
  imports: [ClsModule.forRoot({ global: true, middleware: { mount: true } })],
  controllers: [Orders],
  providers: [Payments],
};

test('the request context is kept during a rolling deployment', async () => {
  await rollOut(
    server.locks,
    () => inside(redis(server.url), app),
    ({ url }) => post(`${url}/orders/7/pay/anna`),
  );
});

test('a request keeps its own context after a local lock handoff', async () => {
  const { url, finish } = await inside(redis(server.url), app);
  const users = ['anna', 'ben', 'cleo'];
  const answers = users.map((user) => post<Answer>(`${url}/orders/7/pay/${user}`));
  finish();
  expect((await Promise.all(answers)).map(({ user, held }) => [user, held])).toEqual(
    users.map((user) => [user, true]),
  );
});
