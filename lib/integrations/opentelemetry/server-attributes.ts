/** Converts a server name to OpenTelemetry's `server.*` attributes. */
import type { Attributes } from '@opentelemetry/api';

/** `host:port` or a socket path. Other formats are ignored, because they may contain more than an address. */
const ADDRESS = /^(\/[\w./-]+|\[?[\w.:%-]+\]?(?=:\d))(?::(\d+))?$/;

export function serverAttributes(server: unknown): Attributes {
  const [, host, port] = (typeof server === 'string' && ADDRESS.exec(server)) || [];
  if (host === undefined) return {};
  const address = host.replace(/[[\]]/g, '');
  return { 'server.address': address, ...(port !== undefined && { 'server.port': Number(port) }) };
}
