/** Checks a server's version, role, database, ACL and clock at startup. */
import { BackendError } from '../../../spi/backend-error.js';
import type { RedisNode } from '../client/redis-client.js';
import { codeOf, messageOf } from '../redis-error.js';
import { checkAclScript, allScripts } from '../scripts/redis-script.js';
import { lockName } from '../operations/key-names.js';
import { PROBE_KEY } from './key-access-probe.js';
import { assertUsable, warningsOf, parseInfo, type RedisMode } from './redis-server-info.js';
import { databaseOf } from '../client/driver-internals.js';

/** Generous, because the response may be delayed. */
const CLOCK_TOLERANCE_MS = 10_000;

/** Also loads the scripts. Rejects if the server is unsuitable; otherwise resolves with warnings. */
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

/** The client silently stays in database 0 if SELECT fails. */
async function checkDatabase(node: RedisNode, address: string): Promise<void> {
  const database = databaseOf(node);
  if (database === 0) return;
  await node.call('select', String(database)).catch((error: unknown) => {
    // any other error is not about the database
    if (!/^(?:ERR|NOPERM) /.test(messageOf(error))) throw error;
    throw new BackendError(
      `Redis at ${address} cannot be used: database ${database} cannot be selected (${messageOf(error)}); use the number of an existing database.`,
      'denied',
    );
  });
}

/** Finds missing ACL permissions at startup instead of at the first contention. */
async function checkPermissions(node: RedisNode, address: string): Promise<readonly Error[]> {
  const { source } = checkAclScript;
  const channel = 'interlock:allowed';
  const reply = await node.eval(source, 0, channel).catch((error: unknown) => {
    // Some clusters behind a single address require a key.
    if (codeOf(messageOf(error)) !== 'ERR') throw error;
    return node.eval(source, 1, lockName(PROBE_KEY), channel);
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

/** Informational: locks only use the server clock, but skew makes logs hard to compare. */
async function checkClock(node: RedisNode, address: string): Promise<readonly Error[]> {
  const [seconds, micros] = (await node.call('TIME')) as [string, string];
  const aheadMs = Number(seconds) * 1000 + Number(micros) / 1000 - Date.now();
  if (Math.abs(aheadMs) < CLOCK_TOLERANCE_MS) return [];
  const difference = `${Math.round(Math.abs(aheadMs) / 1000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'} the local clock`;
  return [
    new Error(
      `The clock of Redis at ${address} is ${difference}. Locks are not affected, but one of the two clocks is wrong.`,
    ),
  ];
}
