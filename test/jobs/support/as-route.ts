import { runAsRoute } from '../../../lib/nest/handlers/route-calls.js';

/** Runs code as the handler of a route, without an HTTP server, which the clock of a cluster cannot drive. */
export async function asRoute(handler: () => unknown): Promise<unknown> {
  return runAsRoute(
    async () => handler(),
    () => undefined,
  );
}

/** Runs code that a route has started, once that route has answered. */
export async function afterRoute(work: () => unknown): Promise<unknown> {
  const { promise: answered, resolve: answer } = Promise.withResolvers<void>();
  let result: unknown;
  await asRoute(() => void (result = answered.then(work)));
  answer();
  return result;
}
