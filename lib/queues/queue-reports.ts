import type { Clock } from '../common/time/clock.js';
import { ReportExchange } from '../core/holders/report-exchange.js';
import type { ServerAccess } from '../core/server/server-access.js';

/** Returns a function that opens the exchange once. It resolves with undefined while the server cannot be used. */
export function queueReports(server: ServerAccess, clock: Clock): () => Promise<ReportExchange | undefined> {
  let exchange: ReportExchange | undefined;
  return async () => {
    const link = await server.link('Queues', ['memory', 'redis', 'postgres', 'mysql']).catch(() => undefined);
    return (exchange ??= link && new ReportExchange({ link: () => link }, clock, server.settings.prefix));
  };
}
