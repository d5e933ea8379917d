/** Compares resolvers with plain Nest. */
import { AbstractGraphQLDriver, Args, GraphQLModule, Mutation, Resolver } from '@nestjs/graphql';
import { graphql } from 'graphql';
import { describeTransports } from '../../locks/handlers/suite.js';
import { INPUT, type Transport } from '../../locks/handlers/transport.js';
import { SchemaOnly } from './graphql-driver.js';

function mutations(type: string): Transport {
  return {
    name: `GraphQL mutations of type ${type}`,
    features: ['results', 'empty'],
    input: Args(),
    route: (name) => Mutation(name),
    declare(host, routes) {
      Resolver()(host);
      const fields = routes.map((route) => `${route}(text: String): ${type}`).join(' ');
      const typeDefs = `type Text { text: String } type Query { unused: String } type Mutation { ${fields} }`;
      return { imports: [GraphQLModule.forRoot({ driver: SchemaOnly, typeDefs })], providers: [host] };
    },
    async start(module) {
      const app = await module.createNestApplication({ logger: false }).init();
      const { schema } = app.get<SchemaOnly>(AbstractGraphQLDriver);
      const call = (route: string) => {
        const source = `mutation { ${route}(text: "${INPUT.text}") { text } }`;
        return {
          outcome: graphql({ schema, source, contextValue: {} }).then((result) => JSON.stringify(result)),
        };
      };
      return { call, close: () => app.close() };
    },
  };
}

describeTransports([mutations('Text'), mutations('Text!')]);
