/** A resolver's lock errors beside a catch-all filter. */
import { expect, test } from '@jest/globals';
import { Catch, UseInterceptors, type HttpException } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { AbstractGraphQLDriver, GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { graphql } from 'graphql';
import { LockExceptionFilter, LockInterceptor, LockModule, LockService } from 'nestjs-interlock';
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
