import type { Certificate } from './certificate.js';
import { RedisClusterWorld } from './redis-cluster.js';

/** From the port of a node to the one on which it speaks TLS. */
export const TLS_PORTS_ABOVE = 5_000;

/** A cluster whose nodes announce their names, not their addresses, and also speak TLS. */
export function clusterWithNames({ file, keyFile }: Certificate): Promise<RedisClusterWorld> {
  return RedisClusterWorld.of((port) =>
    [
      ['--cluster-announce-hostname', 'localhost', '--cluster-preferred-endpoint-type', 'hostname'],
      ['--tls-port', String(port + TLS_PORTS_ABOVE), '--tls-cluster', 'yes', '--tls-replication', 'yes'],
      ['--cluster-port', String(port + 10_000), '--tls-auth-clients', 'no'],
      ['--tls-cert-file', file, '--tls-key-file', keyFile, '--tls-ca-cert-file', file],
    ].flat(),
  );
}
