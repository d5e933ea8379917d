import { Lazy } from '../../../common/async/lazy.js';
import { BackendError } from '../../../spi/backend-error.js';

/**
 * Imports an optional driver on first use, once per process: Jest rejects a dynamic import between tests.
 *
 * @param load contains a literal `import()`, which bundlers can resolve
 */
export function lazyDriver<T>(entryPoint: string, name: string, load: () => Promise<T>): Lazy<T> {
  return new Lazy(() =>
    load().catch((cause: unknown) => {
      const notFound = new RegExp(`(?:find|resolve) (?:package |module )?['"]${name}['"/]`);
      const problem = notFound.test(String(cause))
        ? `needs the package ${name}: install it with \`npm install ${name}\`.`
        : `could not load the package ${name}: ${String(cause)}`;
      throw new BackendError(`nestjs-interlock/${entryPoint} ${problem}`, 'denied', { cause });
    }),
  );
}
