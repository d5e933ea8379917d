/** A GraphQL resolver whose interceptor reports the locks held at commit time. Jest cannot load Mercurius. */
import 'reflect-metadata';
import { setImmediate } from 'node:timers/promises';
import {
  Injectable,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { GraphQLModule, Int, Query, Resolver } from '@nestjs/graphql';
import { MercuriusDriver, type MercuriusDriverConfig } from '@nestjs/mercurius';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { concatMap } from 'rxjs';
import { Locked, LockService } from '../../../lib/index.js';
import { serveReplica } from '../replica.js';

@Injectable()
class Commit implements NestInterceptor {
  constructor(private readonly locks: LockService) {}

  intercept(_: ExecutionContext, next: CallHandler) {
    return next.handle().pipe(concatMap(() => setImmediate().then(() => this.locks.gauges.held)));
  }
}

@Resolver()
class Orders {
  @Query(() => Int)
  @UseInterceptors(Commit)
  @Locked('order', { holdUntil: 'request' })
  async heldAtCommit(): Promise<void> {}
}

const graphql = GraphQLModule.forRoot<MercuriusDriverConfig>({
  driver: MercuriusDriver,
  autoSchemaFile: true,
});
await serveReplica({ imports: [graphql], providers: [Orders] }, new FastifyAdapter());
