import { BackendError } from '../../../spi/backend-error.js';
import { databaseOf, type RedisNode } from '../client/redis-client.js';
import { codeOf, messageOf } from '../redis-error.js';
import { allowedScript, allScripts } from '../scripts/redis-script.js';
import { lockName } from '../steps/key-names.js';
import { SAMPLE } from './key-rules.js';
import { assertUsable, warningsOf, parseInfo, type RedisMode } from './redis-server-info.js';

/** Clocks that differ by less are taken to agree: an answer may have been under way for long. */
const CLOCK_GRAIN_MS = 10_000;

/**
 * Teaches a server the scripts. Rejects, in a sentence, one that cannot keep locks; resolves with what had better be
 * known of it.
 */
export async function checkServer(
  node: RedisNode,
  address: string,
  expected: RedisMode,
): Promise<readonly Error[]> {
  const info = parseInfo(await node.info());
  assertUsable(info, address, expected);
  await Promise.all([checkDatabase(node, address), ...allScripts.map((script) => script.load(node))]);
  const [permissions, clock] = await Promise.all([
    checkPermissions(node, address),
    checkClock(node, address),
  ]);
  return [...warningsOf(info, address), ...permissions, ...clock];
}

/** The client goes on in database 0 when it may not have the one that it asked for. */
async function checkDatabase(node: RedisNode, address: string): Promise<void> {
  const database = databaseOf(node);
  if (database === 0) return;
  await node.call('select', String(database)).catch((error: unknown) => {
    throw new BackendError(
      `Redis at ${address} cannot be used: database ${database} cannot be selected (${messageOf(error)}); use the number of an existing database.`,
      'denied',
    );
  });
}

/** A user may be allowed some commands and not others; better to know now than with the first waiter. */
async function checkPermissions(node: RedisNode, address: string): Promise<readonly Error[]> {
  const { source } = allowedScript;
  const channel = 'interlock:allowed';
  const reply = await node.eval(source, 0, channel).catch((error: unknown) => {
    // some clusters behind one address run no script without a key
    if (codeOf(messageOf(error)) !== 'ERR') throw error;
    return node.eval(source, 1, lockName(SAMPLE), channel);
  });
  const refused = reply as string[];
  const needed = refused.filter((command) => command !== 'PUBLISH');
  if (needed.length > 0) {
    throw new BackendError(
      `Redis at ${address} cannot be used: the user's ACL does not allow ${needed.join(', ')}, which the locks need.`,
      'denied',
    );
  }
  if (refused.length === 0) return [];
  const message = `Redis at ${address} denies publishing to channels "interlock:*", so waiting falls back to polling: allow PUBLISH and &interlock:* in the user's ACL.`;
  return [new BackendError(message, 'denied')];
}

/** For information: locks go by the server's clock alone, but whoever compares logs would like to know. */
async function checkClock(node: RedisNode, address: string): Promise<readonly Error[]> {
  const [seconds, micros] = (await node.call('TIME')) as [string, string];
  const aheadMs = Number(seconds) * 1000 + Number(micros) / 1000 - Date.now();
  if (Math.abs(aheadMs) < CLOCK_GRAIN_MS) return [];
  const difference = `${Math.round(Math.abs(aheadMs) / 1000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'} the local clock`;
  return [
    new Error(
      `The clock of Redis at ${address} is ${difference}. Locks are not affected, but one of the two clocks is wrong.`,
    ),
  ];
}
