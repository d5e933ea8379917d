import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import type { ChannelCredentials, ChannelOptions } from '@grpc/grpc-js';
import type { GrpcDriver } from './grpc.js';

/** PEM-encoded certificates and key. */
export interface EtcdCertificates {
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
}

export interface ChannelSecurity {
  readonly credentials: ChannelCredentials;
  readonly options: ChannelOptions;
}

/**
 * gRPC sends the host as the TLS server name, and Node.js refuses an IP address there. Such a member gets a reserved
 * name instead, and its certificate is still checked against its address.
 *
 * @param address `host:port`
 */
export function securityOf(
  { grpc }: GrpcDriver,
  address: string,
  tls: EtcdCertificates | undefined,
): ChannelSecurity {
  if (!tls) return { credentials: grpc.credentials.createInsecure(), options: {} };
  const host = address.replaceAll(/^\[|\]?:\d+$/g, '');
  const pem = (text?: string | Buffer): Buffer | null => (text === undefined ? null : Buffer.from(text));
  const credentials = grpc.credentials.createSsl(pem(tls.ca), pem(tls.key), pem(tls.cert), {
    checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate),
  });
  return { credentials, options: isIP(host) ? { 'grpc.ssl_target_name_override': 'etcd.invalid' } : {} };
}
