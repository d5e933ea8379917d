import type { CommandRunner } from './connection/command-runner.js';
import { failureOf, isUnauthorized, textOf } from './connection/mongodb-error.js';
import { createIndexesCommand } from './connection/server-checks.js';

const NAMESPACE_NOT_FOUND = 26;

type IndexKey = Readonly<Record<string, number>>;

/**
 * Creates the missing indexes of a collection, if allowed, and otherwise warns: queries work without them, but slowly.
 *
 * @throws BackendError if the server is unavailable
 */
export async function provideIndexes(
  runner: CommandRunner,
  keys: readonly IndexKey[],
  creates: boolean,
  warn: (message: string) => void,
): Promise<void> {
  const { collection, namespace } = runner;
  const existing = await listIndexes(runner);
  const missing = keys.filter((key) => !existing?.includes(JSON.stringify(key)));
  if (missing.length === 0) return;
  const report = (problem: string): void =>
    warn(
      `The indexes of ${namespace} ${problem}. Without them, each query scans the collection. Run db.getCollection('${collection}').createIndexes(${JSON.stringify(missing)}) as an administrator.`,
    );
  if (!creates) return existing && report('are missing');
  const indexes = missing.map((key) => ({ key, name: Object.entries(key).flat().join('_') }));
  try {
    await runner.write(`create the indexes of ${namespace}`, createIndexesCommand(runner, indexes));
  } catch (error) {
    // After an outage, the next use tries again. A build that only timed out would do so every time.
    await runner.read('respond', { ping: 1 });
    report(`cannot be created (${textOf(failureOf(error))})`);
  }
}

/** Returns the keys as JSON; undefined if the user may not list them. */
async function listIndexes(runner: CommandRunner): Promise<readonly string[] | undefined> {
  try {
    const { cursor } = await runner.read<{ cursor: { firstBatch: readonly { key: IndexKey }[] } }>(
      `describe ${runner.namespace}`,
      { listIndexes: runner.collection },
    );
    return cursor.firstBatch.map(({ key }) => JSON.stringify(key));
  } catch (error) {
    const failure = failureOf(error);
    if (failure.code === NAMESPACE_NOT_FOUND) return [];
    if (isUnauthorized(failure)) return undefined;
    throw error;
  }
}
