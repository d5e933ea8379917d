/** Reads the global filters with request or transient scope, through Nest's private instance wrappers. */
import type { ExceptionFilter } from '@nestjs/common';
import type { ApplicationConfig, ContextId } from '@nestjs/core';

type Wrapper = ReturnType<ApplicationConfig['getGlobalRequestFilters']>[number];

/**
 * Adds a filter that Nest tries before the scoped ones, if there are any. An `APP_FILTER` with request scope would do
 * so too, but would give every controller that scope.
 *
 * @param create called for each request, with a function that returns the scoped filters of that request
 */
export function precedeScopedFilters(
  config: ApplicationConfig,
  create: (scoped: () => ExceptionFilter[]) => ExceptionFilter,
): void {
  const wrappers = [...config.getGlobalRequestFilters()];
  const [model] = wrappers;
  if (!model) return;
  const members = {
    // For a durable wrapper, Nest would pass the context of the tenant in place of the request's.
    isDependencyTreeDurable: () => false,
    getInstanceByContextId: (contextId: ContextId, inquirerId?: string) => ({
      instance: create(() => wrappers.flatMap((wrapper) => instanceOf(wrapper, contextId, inquirerId) ?? [])),
      isResolved: true,
      isConstructorCalled: true,
    }),
  };
  config.addGlobalRequestFilter(Object.assign(Object.create(model) as Wrapper, members));
}

/** Undefined if Nest has not created the filter for this request. */
function instanceOf(
  wrapper: Wrapper,
  contextId: ContextId,
  inquirerId?: string,
): ExceptionFilter | undefined {
  const isTreeDurable = !wrapper.isTransient && wrapper.isDependencyTreeDurable();
  const context = contextId.getParent?.({ token: wrapper.token, isTreeDurable }) ?? contextId;
  const { instance, isResolved } = wrapper.getInstanceByContextId(context, inquirerId);
  return isResolved ? instance : undefined;
}
