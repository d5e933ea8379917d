/**
 * The backend for ZooKeeper.
 *
 * @packageDocumentation
 */

import type { LockBackend } from '../../spi/lock-backend.js';
import { checkTarget } from '../shared/connection/check-target.js';
import { ZookeeperBackend } from './zookeeper-backend.js';
import { EXAMPLE, settingsOf, type ZookeeperOptions } from './zookeeper-settings.js';

export type { ZookeeperOptions } from './zookeeper-settings.js';

/**
 * Creates a backend for ZooKeeper 3.5 or newer. Requires no other package.
 *
 * @param address comma-separated servers, optionally followed by a chroot path
 * @throws LockConfigurationError synchronously, if the address or an option is invalid
 *
 * @example
 * LockModule.forRoot({ backend: zookeeper('zk1:2181,zk2:2181,zk3:2181/app'), prefix: 'shop' })
 */
export function zookeeper(address: string | URL, options?: ZookeeperOptions): LockBackend;
export function zookeeper(...given: [address?: string | URL, options?: ZookeeperOptions]): LockBackend {
  checkTarget('zookeeper', EXAMPLE, given);
  const [address, options] = given;
  return new ZookeeperBackend(settingsOf(address, options));
}
