/** A resolver's lock errors beside a catch-all filter. */
import { expect, test } from '@jest/globals';
import { Catch, UseInterceptors, type HttpException } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { AbstractGraphQLDriver, GraphQLModule, Parent, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { graphql } from 'graphql';
import { Locked, LockExceptionFilter, LockInterceptor, LockModule, LockService } from 'nestjs-interlock';
import { serve } from '../../support/apps/http-app.js';
import { SchemaOnly } from './graphql-driver.js';

@Catch()
class CatchAll {
  catch(): never {
    throw new Error('catch-all');
  }
}

@Resolver()
class Seats {
  @Query('seat')
  @UseInterceptors(LockInterceptor.on('seat:<args.id>', { wait: 0 }))
  seat(): never {
    throw new Error('sold');
  }
}

test('a busy key and a missing argument reach LockExceptionFilter, and other errors the catch-all', async () => {
  const typeDefs = 'type Query { seat(id: ID): String }';
  const { app } = await serve(
    {
      imports: [LockModule.forRoot(), GraphQLModule.forRoot({ driver: SchemaOnly, typeDefs })],
      providers: [Seats, { provide: APP_FILTER, useClass: LockExceptionFilter }],
    },
    (nest) => nest.useGlobalFilters(new CatchAll()),
  );
  const { schema } = app.get<SchemaOnly>(AbstractGraphQLDriver);
  const errorOf = async (source: string) =>
    (await graphql({ schema, source, contextValue: {} })).errors?.[0]?.originalError as HttpException;
  await using _lease = await app.get(LockService).acquire('seat:1');

  expect((await errorOf('{ seat(id: 1) }')).getStatus()).toBe(409);
  expect((await errorOf('{ seat }')).getStatus()).toBe(400);
  expect((await errorOf('{ seat(id: 2) }')).message).toBe('catch-all');
});

test('without a registered filter, neither a query nor a field resolver shows its key', async () => {
  @Resolver('Item')
  class Items {
    @Query('item') item(): object {
      return { id: 1 };
    }

    @ResolveField('price')
    @Locked('seat:<0.id>', { wait: 0 })
    async price(@Parent() _item: unknown): Promise<void> {}
  }
  const typeDefs = 'type Item { price: Int } type Query { item: Item, seat(id: ID): String }';
  const { app } = await serve({
    imports: [LockModule.forRoot(), GraphQLModule.forRoot({ driver: SchemaOnly, typeDefs })],
    providers: [Seats, Items],
  });
  const { schema } = app.get<SchemaOnly>(AbstractGraphQLDriver);
  await using _lease = await app.get(LockService).acquire('seat:1');
  const { errors } = await graphql({ schema, source: '{ seat(id: 1) item { price } }', contextValue: {} });
  expect(errors?.map(({ message }) => message)).toEqual(
    Array(2).fill('This is in use right now; try again.'),
  );
});
