import type { Certificate } from './certificate.js';
import { RedisClusterTopology } from './redis-cluster.js';

/** The offset of a node's TLS port. */
export const TLS_PORTS_ABOVE = 5_000;

/** Starts a TLS-enabled cluster whose nodes announce host names instead of addresses. */
export function clusterWithNames({ file, keyFile }: Certificate): Promise<RedisClusterTopology> {
  return RedisClusterTopology.of((port) =>
    [
      ['--cluster-announce-hostname', 'localhost', '--cluster-preferred-endpoint-type', 'hostname'],
      ['--tls-port', String(port + TLS_PORTS_ABOVE), '--tls-cluster', 'yes', '--tls-replication', 'yes'],
      ['--cluster-port', String(port + 10_000), '--tls-auth-clients', 'no'],
      ['--tls-cert-file', file, '--tls-key-file', keyFile, '--tls-ca-cert-file', file],
    ].flat(),
  );
}
