/** Reads a member's clock from the `Date` header of its HTTP endpoint, because no gRPC response contains a time. */
import { get as httpGet } from 'node:http';
import { get as httpsGet } from 'node:https';
import type { Clock } from '../../../common/time/clock.js';
import { within } from '../../../common/time/timeouts.js';
import type { EtcdCertificates } from './channel-security.js';

const TIMEOUT_MS = 2_000;

/**
 * Returns Unix ms, rounded down to a second. `/version` needs no login, and any status will do.
 *
 * @param address `host:port`
 */
export async function readHttpDate(
  address: string,
  tls: EtcdCertificates | undefined,
  clock: Clock,
  signal: AbortSignal,
): Promise<number> {
  // Like the gRPC channel, this ignores any proxy that the global agent uses.
  const options = { ...tls, agent: false, signal };
  const request = tls
    ? httpsGet(`https://${address}/version`, options)
    : httpGet(`http://${address}/version`, options);
  const header = new Promise<string>((resolve, reject) => {
    request.on('error', reject).on('response', ({ headers }) => resolve(headers.date ?? ''));
  });
  const dateMs = Date.parse(await within(clock, TIMEOUT_MS, header).finally(() => request.destroy()));
  if (Number.isNaN(dateMs)) throw new Error('the response has no Date header');
  return dateMs;
}
