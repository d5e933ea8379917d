import { test } from '@jest/globals';
import { Controller, Param, Post } from '@nestjs/common';
import { CommandBus, CommandHandler, CqrsModule, type ICommandHandler } from '@nestjs/cqrs';
import { Locked } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { Work, type Outcome } from '../replica.js';
import { inside, post, rollOut, useRedis } from '../roll-out.js';

class Pay {
  constructor(readonly order: string) {}
}

@CommandHandler(Pay)
class PayHandler implements ICommandHandler<Pay> {
  constructor(private readonly work: Work) {}

  @Locked('order:<command.order>')
  execute(command: Pay): Promise<Outcome> {
    return this.work.on(command.order);
  }
}

@Controller('orders')
class Orders {
  constructor(private readonly commands: CommandBus) {}

  @Post(':id/pay')
  pay(@Param('id') id: string): Promise<Outcome> {
    return this.commands.execute(new Pay(id));
  }
}

const server = useRedis();

test('locked command handlers survive a rolling deployment', async () => {
  const app = { imports: [CqrsModule.forRoot()], controllers: [Orders], providers: [PayHandler] };
  await rollOut(
    server.locks,
    () => inside(redis(server.url), app),
    ({ url }) => post(`${url}/orders/7/pay`),
  );
});
