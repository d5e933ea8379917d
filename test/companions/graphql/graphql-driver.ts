import { AbstractGraphQLDriver, type GqlModuleOptions } from '@nestjs/graphql';
import type { GraphQLSchema } from 'graphql';

/** Builds the schema and serves nothing, because Jest cannot load Mercurius. */
export class SchemaOnly extends AbstractGraphQLDriver {
  schema!: GraphQLSchema;

  async start({ schema }: GqlModuleOptions): Promise<void> {
    this.schema = schema as GraphQLSchema;
  }

  async stop(): Promise<void> {}
}
