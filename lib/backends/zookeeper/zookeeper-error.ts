/** Turns ZooKeeper failures into `BackendError`s with a remedy. */
import { BackendError } from '../../spi/backend-error.js';
import {
  Code,
  isRejection,
  messageOf,
  ZookeeperRejection,
  ZookeeperConnectionLoss,
} from './client/zookeeper-failure.js';

function remedyOf(error: unknown, folder: string): string {
  if (isRejection(error, Code.noAuth))
    return `: pass zookeeper() the username and password that created ${folder}, or grant this user access to it`;
  if (isRejection(error, Code.noNode))
    return `: ${folder} is created when an application starts; check the path in the address`;
  if (isRejection(error, Code.authFailed)) return ': check the username and password passed to zookeeper()';
  if (isRejection(error, Code.sessionExpired))
    return ': no heartbeat arrived within the session timeout, so this process lost its locks and wait queue entries';
  return '';
}

/**
 * @param servers such as "ZooKeeper at zk1:2181"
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
  const message = `${servers} did not ${what}: ${messageOf(cause)}${remedyOf(cause, folder)}.`;
  const isDenied =
    cause instanceof ZookeeperRejection || (cause instanceof ZookeeperConnectionLoss && !cause.wasSent);
  return new BackendError(message, isDenied && !mayBeApplied ? 'denied' : 'unknown', { cause });
}
