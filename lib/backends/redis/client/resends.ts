import type { Clock } from '../../../common/clock.js';
import { isCluster, knownOptions, type RedisClient, type RedisCluster } from './redis-client.js';

/** Whether a step may have been sent again, so that its answer is the second one; asked when the answer is there. */
export type Repeated = () => boolean;

const NEVER: Repeated = () => false;

/**
 * For a client that was handed in: it may send again, by itself, what was in flight when a connection broke. Then a refusal
 * does not say that nothing was done, nor "not yours" that it was not yours the first time.
 *
 * @returns to be called when a step is sent
 */
export function resendsOf(client: RedisClient, clock: Clock): () => Repeated {
  const { autoResendUnfulfilledCommands, retryDelayOnFailover, clusterNodeRetryStrategy } =
    knownOptions(client);
  if (!isCluster(client)) {
    if (autoResendUnfulfilledCommands === false) return () => NEVER;
    return () => {
      const { stream } = client;
      return () => client.stream !== stream;
    };
  }
  const pauseMs = retryDelayOnFailover ?? 0;
  const afterPause = (): Repeated => {
    const sentAtMs = clock.now();
    // it pauses before it sends anything again, by a timer that may be a little early
    return () => pauseMs > 0 && clock.now() - sentAtMs >= pauseMs / 2;
  };
  if (typeof clusterNodeRetryStrategy !== 'function') return pauseMs > 0 ? afterPause : () => NEVER;
  // its nodes send again by themselves, each when it is connected anew
  return () => {
    const isAfterPause = afterPause();
    const streams = streamsOf(client);
    return () => isAfterPause() || streams.some((stream) => !streamsOf(client).includes(stream));
  };
}

function streamsOf(cluster: RedisCluster): readonly unknown[] {
  return cluster.nodes('master').map(({ stream }) => stream);
}

/** What we make ourselves forgets what was in flight. */
export function resendsNothing(): Repeated {
  return NEVER;
}
