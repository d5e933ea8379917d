/** A GraphQL application on Fastify. Runs in a child process, because Jest cannot load Mercurius. */
import 'reflect-metadata';
import { Args, Field, Float, GraphQLModule, Mutation, ObjectType, Query, Resolver } from '@nestjs/graphql';
import { MercuriusDriver, type MercuriusDriverConfig } from '@nestjs/mercurius';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Locked } from '../../../lib/index.js';
import { serveReplica, Work, type Outcome } from '../replica.js';

@ObjectType()
class Payment implements Outcome {
  @Field()
  readonly order!: string;
  @Field()
  readonly held!: boolean;
  @Field(() => Float)
  readonly fence!: number;
}

@Resolver()
class Orders {
  constructor(private readonly work: Work) {}

  @Query(() => String)
  shop(): string {
    return 'open';
  }

  @Mutation(() => Payment)
  @Locked('order:<id>')
  pay(@Args('id') id: string): Promise<Payment> {
    return this.work.on(id);
  }
}

const graphql = GraphQLModule.forRoot<MercuriusDriverConfig>({
  driver: MercuriusDriver,
  autoSchemaFile: true,
});
await serveReplica({ imports: [graphql], providers: [Orders] }, new FastifyAdapter());
