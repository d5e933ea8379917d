import type { Clock } from '../../../common/time/clock.js';
import { isCluster, knownOptions, type RedisClient, type RedisCluster } from './redis-client.js';

/** Detects whether the client may have resent a request. Call it when the response arrives. */
export type WasResent = () => boolean;

const NEVER: WasResent = () => false;

/**
 * A user-supplied client may resend in-flight commands after a reconnect. An error or a "not the holder" reply then
 * says nothing about the first execution.
 *
 * @returns a function to call when a request is sent
 */
export function resendTracker(client: RedisClient, clock: Clock): () => WasResent {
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
  const afterPause = (): WasResent => {
    const sentAtMs = clock.now();
    // The client waits before resending, on a timer that may fire early.
    return () => pauseMs > 0 && clock.now() - sentAtMs >= pauseMs / 2;
  };
  if (typeof clusterNodeRetryStrategy !== 'function') return pauseMs > 0 ? afterPause : () => NEVER;
  // Each node also resends when it reconnects.
  return () => {
    const isAfterPause = afterPause();
    const streams = streamsOf(client);
    return () => isAfterPause() || streams.some((stream) => !streamsOf(client).includes(stream));
  };
}

function streamsOf(cluster: RedisCluster): readonly unknown[] {
  return cluster.nodes('master').map(({ stream }) => stream);
}

/** For owned clients, which have resending disabled. */
export function neverResent(): WasResent {
  return NEVER;
}
