import { BackendError } from '../../spi/backend-error.js';
import type { RedisLink } from '../../spi/server-link.js';
import type { RedisConnection } from './client/redis-connection.js';
import { RedisScript } from './scripts/redis-script.js';
import type { Replication } from './servers/replication.js';
import { scanNames } from './steps/lock-scan.js';
import { StepKeys } from './steps/step-keys.js';

/** Steps that follow each other sooner go by the shortest way: who waits has enough to do then. */
const SILENCE_MS = 1;

/** How features beside the locks use the connection of the locks. */
export function linkBy(connection: RedisConnection, replication?: Replication): RedisLink {
  const { hints, servers } = connection;
  const scripts = new Map<string, RedisScript>();
  let toldAtMs = -Infinity;
  let latest = new StepKeys([]);
  const breaksSilence = (): boolean => {
    const nowMs = connection.clock.now();
    const isFirst = nowMs - toldAtMs > SILENCE_MS;
    toldAtMs = nowMs;
    return isFirst;
  };
  const scriptOf = (source: string): RedisScript => {
    const script = scripts.get(source) ?? new RedisScript(source);
    scripts.set(source, script);
    return script;
  };
  return {
    kind: 'redis',
    isDivided: servers.isDivided,
    names: (beginning, ending) => scanNames(connection, beginning, ending),
    listen: (mail) => hints.openSubscription(hints.channel, mail),
    run: async ({ what, script, keys, given, replicated = false, tells = false }) => {
      connection.assertOpen();
      const confirm = replicated ? replication?.ofStep(what, keys) : undefined;
      const answer = await connection.run({
        verb: what,
        key: '',
        script: scriptOf(script),
        keys: (latest = latest.names === keys ? latest : new StepKeys(keys)),
        given,
        othersFirst: tells && breaksSilence(),
        read: (reply, repeated) => {
          if (!repeated()) return reply;
          throw new BackendError(
            `Redis may have executed the request twice (${what}): the first response was lost and the client resent it`,
            'unknown',
          );
        },
      });
      await confirm?.();
      return answer;
    },
  };
}
