import type { LossReason } from '../../common/errors/errors.js';

const CAUSES: Readonly<Record<LossReason, string>> = {
  gone: 'it has expired on the server, or was removed there',
  silent: 'no renewal was confirmed within its ttl',
  shutdown: 'the service was shut down',
};

/**
 * The end of a sentence about a lock that is gone, if the backend has a common cause for that. Keyv without a namespace
 * clears the whole Redis database.
 */
export function goneHint(backend: string | undefined): string {
  const isRedis = backend === 'redis' || backend === 'redlock';
  return isRedis ? ', as when a cache on the same Redis database is cleared' : '';
}

/** Puts a reason into words. Its code is for programs. */
export function describeLoss(reason: LossReason): string {
  return CAUSES[reason];
}
