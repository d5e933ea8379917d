/** Every way to lock a handler, on every kind of GraphQL resolver, and the keys of `LockInterceptor` there. */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { Logger, Scope, UseGuards, UseInterceptors, type CanActivate, type Type } from '@nestjs/common';
import {
  AbstractGraphQLDriver,
  GqlExecutionContext,
  GraphQLModule,
  Mutation,
  Parent,
  Query,
  ResolveField,
  ResolveReference,
  Resolver,
  Subscription,
  type GqlModuleOptions,
} from '@nestjs/graphql';
import { Test } from '@nestjs/testing';
import { graphql, parse, subscribe, type GraphQLSchema } from 'graphql';
import { currentLease, LeaderGuard, LockInterceptor, LockModule, LockService } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { expectedOf, hostOf, Rival, SHAPES } from '../../support/apps/lock-shapes.js';
import { SchemaOnly } from './graphql-driver.js';

const typeDefs = `
  scalar Any
  type Item { run: String }
  type Query { item: Item, run(id: Any, user: Any, tenant: Any, input: Any, query: Any, headers: Any, args: Any): String }
  type Mutation { run: String }
  type Subscription { run: String }`;

type Resolvers = Record<string, Record<string, (...args: object[]) => unknown>>;
const resolvers = new WeakMap<GraphQLSchema, Resolvers[]>();

afterEach(() => void jest.restoreAllMocks());

async function start(resolver: Type, options: GqlModuleOptions = {}) {
  const warnings: string[] = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void warnings.push(String(line)));
  let found: Resolvers[] = [];
  const transformResolvers = (all: Resolvers[]): Resolvers[] => (found = all);
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot(),
      GraphQLModule.forRoot({ driver: SchemaOnly, typeDefs, transformResolvers, ...options }),
    ],
    providers: [resolver],
  }).compile();
  const app = await closeLater(module.createNestApplication({ logger: false })).init();
  const { schema } = app.get<SchemaOnly>(AbstractGraphQLDriver);
  resolvers.set(schema, found);
  return { schema, warnings, locks: app.get(LockService) };
}

function execute(schema: GraphQLSchema, source: string, contextValue: object = { req: {} }) {
  return graphql({ schema, source, contextValue, rootValue: { item: { id: 'parent' } } });
}

/** Calls the reference resolver as the `_entities` query of a federated schema does. */
async function resolveReference(schema: GraphQLSchema, context: object = { req: {} }): Promise<unknown> {
  const { __resolveReference: resolve } = resolvers.get(schema)?.at(-1)?.['Item'] ?? {};
  return resolve?.({ id: 'reference' }, context, {});
}

const withParent: MethodDecorator = (target, property) => Parent()(target, property, 0);

const KINDS = {
  query: { decorators: [Query('run')], call: (schema) => execute(schema, '{ run }') },
  mutation: { decorators: [Mutation('run')], call: (schema) => execute(schema, 'mutation { run }') },
  // The lock covers the call that opens the subscription. The resolver's result is no event stream, which is ignored.
  subscription: {
    decorators: [Subscription('run')],
    call: (schema) =>
      subscribe({ schema, document: parse('subscription { run }'), contextValue: { req: {} } }),
  },
  field: {
    decorators: [ResolveField('run'), withParent],
    call: (schema) => execute(schema, '{ item { run } }'),
  },
  'field without parameters': {
    decorators: [ResolveField('run')],
    call: (schema) => execute(schema, '{ item { run } }'),
  },
  reference: { decorators: [ResolveReference(), withParent], call: resolveReference },
} satisfies Record<string, { decorators: MethodDecorator[]; call(schema: GraphQLSchema): Promise<unknown> }>;

describe.each(Object.entries(KINDS))('a %s resolver', (kind, { decorators, call }) => {
  const isNested = /field|reference/.test(kind);

  async function run(shape: (typeof SHAPES)[number], options: GqlModuleOptions) {
    const rival = new Rival();
    const host = hostOf(shape, rival, Scope.DEFAULT, decorators);
    (isNested ? Resolver('Item') : Resolver())(host);
    const { schema, warnings, locks } = await start(host, options);
    rival.locks = locks;
    const outcome = async (): Promise<unknown> => {
      await call(schema).catch((error: unknown) => expect(String(error)).toContain('Async Iterable'));
      return rival.outcome(shape);
    };
    return { warnings, outcome };
  }

  test.each(SHAPES)('$name excludes a rival', async (shape) => {
    const { warnings, outcome } = await run(
      shape,
      isNested ? { fieldResolverEnhancers: ['interceptors'] } : {},
    );
    expect([await outcome(), warnings]).toEqual([expectedOf(shape), []]);
  });

  if (!isNested) return;
  const declared = SHAPES.filter(({ name }) => /^(Locked.*|lock > handler)$/.test(name));

  test.each(declared)('without fieldResolverEnhancers, $name excludes or startup warns', async (shape) => {
    const { warnings, outcome } = await run(shape, {});
    const isSkipped = !shape.handler || (shape.handler !== 'Locked' && kind === 'field without parameters');
    expect(isSkipped ? warnings : [await outcome(), ...warnings]).toEqual([
      isSkipped ? expect.stringMatching(/^Host.run .* set fieldResolverEnhancers/) : expectedOf(shape),
    ]);
  });
});

test('startup warns of a LockInterceptor on the class of a field resolver', async () => {
  @Resolver('Item')
  @UseInterceptors(LockInterceptor.on('k'))
  class Items {
    @ResolveField() run(): void {}
  }
  expect((await start(Items)).warnings).toEqual([expect.stringContaining('Items.run runs without the lock')]);
});

test('startup warns of a LeaderGuard on a field resolver', async () => {
  @Resolver('Item')
  class Items {
    @ResolveField() @UseGuards(LeaderGuard) run(): void {}
  }
  expect((await start(Items)).warnings).toEqual([expect.stringContaining('Items.run is not protected')]);
});

describe('the key of LockInterceptor', () => {
  const signIn: CanActivate = {
    canActivate(context) {
      const { req, signedIn } = GqlExecutionContext.create(context).getContext<{
        req?: object;
        signedIn?: object;
      }>();
      Object.assign(req ?? {}, signedIn);
      return true;
    },
  };

  async function startWith(template: string, decorator: MethodDecorator = Query('run')) {
    @Resolver('Item')
    class Keys {
      @decorator
      @UseGuards(signIn)
      @UseInterceptors(LockInterceptor.on(template))
      run(): string | undefined {
        return currentLease()?.key;
      }
    }
    return start(Keys, { fieldResolverEnhancers: ['guards', 'interceptors'] });
  }

  const OTHER = '{ id: "client" }';
  const server = { id: 'server' };

  test.each([
    ['<user.id>', '', { req: {}, signedIn: { user: server } }, 'server', 0],
    ['<user.id>', '', { user: server }, 'server', 0],
    ['<user.id>', '', { request: { user: server } }, 'server', 0],
    ['<user.id>', '', { req: { raw: { user: server } } }, 'server', 0],
    ['<user.id>', `(user: ${OTHER})`, { req: {}, signedIn: { user: server } }, 'server', 1],
    ['<user.id>', `(user: ${OTHER})`, { req: {} }, 'has no key', 1],
    ['<tenant.id>', `(tenant: ${OTHER})`, { req: {}, signedIn: { tenant: server } }, 'server', 1],
    ['<headers.id>', `(headers: ${OTHER})`, { req: { headers: server } }, 'server', 1],
    ['<headers.id>', `(headers: ${OTHER})`, { req: { headers: {} } }, 'has no key', 1],
    ['<args.id>', '(id: "client")', { req: { id: 'req-1' } }, 'client', 0],
    ['<args.user.id>', `(user: ${OTHER})`, { req: { user: server } }, 'client', 0],
    ['<args.id>', '', { req: { id: 'req-1' } }, 'has no key', 0],
    // a bare name falls back to the argument
    ['<id>', '(id: "client")', { req: { id: 'req-1' } }, 'client', 1],
    ['<id>', '', { req: { id: 'req-1' } }, 'has no key', 0],
    ['<input.id>', `(input: ${OTHER})`, { req: {} }, 'client', 1],
    ['<query.id>', `(query: ${OTHER})`, { req: { query: server } }, 'client', 1],
    ['<args.id>', `(args: ${OTHER})`, { req: {} }, 'client', 0],
  ])('%s of run%s in the context %j: %s', async (template, args, context, expected, warningCount) => {
    const { schema, warnings } = await startWith(template);
    await execute(schema, `{ run${args} }`, context);
    const { data, errors } = await execute(schema, `{ run${args} }`, context);
    const cause = errors?.[0]?.originalError?.cause as Error | undefined;
    expect(data?.['run'] ?? cause?.message).toContain(expected);
    const isClientMistake = expected === 'has no key' && /^<(args|headers)\./.test(template);
    expect(warnings).toEqual([
      ...Array<unknown>(warningCount).fill(expect.stringContaining(`write <args.${template.slice(1)}`)),
      ...(isClientMistake ? [expect.stringContaining(`without a valid ${template}`)] : []),
    ]);
  });

  test.each(['<parent.id>', '<data.id>'])('%s reads the parent of a field', async (template) => {
    const { schema } = await startWith(template, ResolveField('run'));
    expect(await execute(schema, '{ item { run } }')).toEqual({ data: { item: { run: 'parent' } } });
  });

  test('reads the reference and the request in a reference resolver', async () => {
    const { schema } = await startWith('<parent.id>:<user.id>', ResolveReference());
    expect(await resolveReference(schema, { req: { user: server } })).toBe('reference:server');
  });
});
