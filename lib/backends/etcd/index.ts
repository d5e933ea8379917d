/**
 * The backend for etcd.
 *
 * @packageDocumentation
 */

import type { LockBackend } from '../../spi/lock-backend.js';
import { checkTarget } from '../shared/connection/check-target.js';
import { EtcdBackend } from './etcd-backend.js';
import { EXAMPLE, settingsOf, type EtcdOptions } from './etcd-settings.js';

export type { EtcdCertificates } from './client/channel-security.js';
export type { EtcdOptions } from './etcd-settings.js';

/**
 * Creates a backend for etcd 3.4 or newer. Requires `@grpc/grpc-js` and `@grpc/proto-loader`.
 *
 * @param address some or all cluster members, as an array or a comma-separated string
 * @throws LockConfigurationError synchronously, if the address or an option is invalid
 *
 * @example
 * LockModule.forRoot({ backend: etcd('http://etcd1:2379,http://etcd2:2379,http://etcd3:2379'), prefix: 'shop' })
 */
export function etcd(address: string | URL | readonly (string | URL)[], options?: EtcdOptions): LockBackend;
export function etcd(
  ...given: [address?: string | URL | readonly (string | URL)[], options?: EtcdOptions]
): LockBackend {
  checkTarget('etcd', EXAMPLE, given);
  const [address, options] = given;
  return new EtcdBackend(settingsOf(address, options));
}
