/** Turns etcd failures into `BackendError`s with a remedy. */
import { BackendError } from '../../spi/backend-error.js';
import { EtcdFailure, ServerError } from './client/etcd-failure.js';

function remedyOf(failure: EtcdFailure, folder: string): string {
  if (failure.matches(ServerError.noSpace))
    return ', so no new locks are granted: compact and defragment etcd, then run `etcdctl alarm disarm`. Held locks can still be renewed and released';
  if (failure.matches(ServerError.noRight))
    return `: grant the user read and write access to the key prefix ${folder}/`;
  if (failure.matches(ServerError.noUser)) return ': pass a username and password to etcd()';
  if (failure.matches(ServerError.wrongPassword)) return ': check the username and password passed to etcd()';
  if (failure.matches(ServerError.noAuth)) return ': remove the username and password from etcd()';
  if (failure.matches(ServerError.noLeader))
    return ': the cluster has lost its quorum or is electing a leader';
  if (failure.matches(ServerError.learner)) return ': pass the address of a running voting member to etcd()';
  if (failure.matches(ServerError.tooManyOps)) return ': start etcd with a --max-txn-ops of at least 4';
  if (failure.matches(ServerError.tooLarge))
    return ': start etcd with a --max-request-bytes of at least 1572864, the default';
  if (failure.matches(ServerError.corrupt)) return ': replace the member that `etcdctl alarm list` names';
  return '';
}

/** Whether the error persists until the configuration changes. */
export function isConfigurationError(error: unknown): boolean {
  const { noRight, noUser, wrongPassword, noAuth } = ServerError;
  return (
    error instanceof EtcdFailure &&
    [noRight, noUser, wrongPassword, noAuth].some((words) => error.matches(words))
  );
}

/**
 * @param servers such as "etcd at etcd1:2379"
 * @param what the operation, such as `acquire "app:a"`
 * @param mayBeApplied an earlier request of the operation may have taken effect
 */
export function toBackendError(
  { servers, folder }: { readonly servers: string; readonly folder: string },
  what: string,
  cause: unknown,
  mayBeApplied = false,
): BackendError {
  if (cause instanceof BackendError) return cause;
  const failure = EtcdFailure.of(cause);
  const message = `${servers} did not ${what}: ${failure.message}${remedyOf(failure, folder)}.`;
  return new BackendError(message, failure.isDenied && !mayBeApplied ? 'denied' : 'unknown', { cause });
}

export function rollbackWarning(from: number, to: number): BackendError {
  return new BackendError(
    `The etcd revision fell from ${from} to ${to}: the cluster was wiped or restored from a backup, and fencing tokens went backwards. Resources that check tokens reject new holders until you reset their stored tokens.`,
    'denied',
    { code: 'ETCD_REVISION_ROLLBACK' },
  );
}
