/** The private metadata and calling conventions of `@nestjs/graphql`, which this package does not import. */
import type { ExecutionContext } from '@nestjs/common';

export const GRAPHQL_OPTIONS_TOKEN = 'GqlModuleOptions';

/** The kinds of enhancer that run on field and reference resolvers, according to the options of a `GraphQLModule`. */
export function fieldEnhancersOf(options: unknown): readonly string[] {
  return (options as { fieldResolverEnhancers?: string[] } | undefined)?.fieldResolverEnhancers ?? [];
}

/** Whether the method has `@ResolveField` or `@ResolveReference`. */
export function isFieldResolver(method: object): boolean {
  return ['graphql:resolve_property', 'graphql:resolve_reference'].some((key) =>
    Reflect.hasMetadata(key, method),
  );
}

/** Without parameter decorators and field enhancers, Nest calls a field resolver directly. */
export function hasParameterDecorators(type: object, property: string): boolean {
  return Reflect.hasMetadata('__routeArguments__', type, property);
}

/** A reference resolver receives no arguments object. */
export function resolverCallOf(execution: ExecutionContext): Record<'parent' | 'args' | 'context', unknown> {
  const values = execution.getArgs<unknown[]>();
  const [parent, second, third] = values;
  return values.length === 3
    ? { parent, args: {}, context: second }
    : { parent, args: second, context: third };
}

/** Whether the schema forbids null for a resolver's field, given the arguments that GraphQL calls it with. */
export function isNonNullField(args: readonly unknown[]): boolean {
  const info = args[3] as { readonly returnType?: { toString(): string } } | undefined;
  return info?.returnType?.toString().endsWith('!') === true;
}
