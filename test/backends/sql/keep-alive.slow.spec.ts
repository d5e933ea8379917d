import { describe, it } from '@jest/globals';
import { readFile } from 'node:fs/promises';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { until } from '../../support/until.js';

/** Returns the TCP keepalive timer of each connection to the port, in hundredths of a second. */
async function keepAliveTimers(port: number): Promise<readonly number[]> {
  const remote = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const rows = (await readFile('/proc/net/tcp', 'utf8')).split('\n').map((row) => row.trim().split(/\s+/));
  const timers = rows
    .filter(([, , to, state]) => to?.endsWith(remote) && state === '01')
    .map((row) => row[5]);
  return timers.map((timer) => (timer?.startsWith('02:') ? Number.parseInt(timer.slice(3), 16) : Infinity));
}

describe.each([
  { name: 'PostgreSQL', open: () => PostgresFixture.open() },
  { name: 'MariaDB', open: () => MysqlFixture.open() },
])('owned connections to $name', ({ open }) => {
  it('send a TCP keepalive after 10 idle seconds', async () => {
    const trial = await open();
    try {
      await trial.connect();
      const isSoon = async (): Promise<boolean> => {
        const ticks = await keepAliveTimers(trial.server.port);
        return ticks.length > 0 && ticks.every((one) => one <= 1_000);
      };
      await until(isSoon, 'a timer for each of them');
    } finally {
      await trial.close();
    }
  });
});
