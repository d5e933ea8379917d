/** The GraphQL rows of the once-per-key transport table. */
import { AbstractGraphQLDriver, GraphQLModule, Mutation, Resolver } from '@nestjs/graphql';
import { graphql } from 'graphql';
import {
  describeEmptyAnswers,
  describeFailures,
  EVERYWHERE,
  failure,
} from '../../locks/once/transport-table.js';
import type { Carrier } from '../../locks/once/transports.js';
import { closeLater } from '../../support/apps/http-app.js';
import { SchemaOnly } from './graphql-driver.js';

function mutation(type: string): Carrier {
  const typeDefs = `type Query { unused: String } type Mutation { run: ${type} }`;
  return {
    name: `a mutation of type ${type}`,
    decorator: Mutation('run'),
    declare(host) {
      Resolver()(host);
      return { imports: [GraphQLModule.forRoot({ driver: SchemaOnly, typeDefs })], providers: [host] };
    },
    async connect(module) {
      const app = await closeLater(module.createNestApplication({ logger: false })).init();
      const { schema } = app.get<SchemaOnly>(AbstractGraphQLDriver);
      return {
        send: async () => !(await graphql({ schema, source: 'mutation { run }', contextValue: {} })).errors,
      };
    },
  };
}

describeFailures(mutation('String'), EVERYWHERE);
describeFailures(mutation('[String]'), [
  { name: 'lists an Error', run: (fails) => [fails ? failure : 'done'] },
]);

describeEmptyAnswers(mutation('String'), 'if returned');
describeEmptyAnswers(mutation('String!'), 'always');
