import { expect, it } from '@jest/globals';
import type { SqlDatabase } from '../support/backends/sql-databases.js';
import { until } from '../support/until.js';
import { AppProcess, identifier, type SharedServer } from './app-process.js';
import { directionsFrom } from './writers.js';

/** Contains the characters that stored formats use as separators. */
const DATA = { text: 'a|b:c,"d"\\\n é 🔒', nested: [1.5, null, { yes: true }] };
/** Rare enough that the jobs run only when triggered. */
const LEAP_DAY = '0 3 29 2 *';

/** Checks that the changes that one version has left in the outbox of the stored jobs are applied by the other. */
export function describeScheduleOutbox(database: SqlDatabase, server: SharedServer): void {
  async function pendingChanges(name: string): Promise<number> {
    const connection = await database.connect(server.url);
    try {
      return (await connection.rows(`SELECT 1 FROM ${name}_schedule_v1 WHERE state = 'change'`)).length;
    } finally {
      await connection.end();
    }
  }

  it.each(directionsFrom('0.3', server))(
    `on ${server.kind}, changes that %s has left in the outbox are applied by %s`,
    async (from, to) => {
      const name = identifier(`x${from}_${to}`);
      await using writer = await AppProcess.start('admin', from, server, name);
      for (const job of ['paused', 'removed', 'rescheduled', 'resumed', 'triggered'])
        await writer.do('schedule', job, { handler: 'digest', cron: LEAP_DAY, data: job });
      await writer.do('pause', 'resumed');
      await writer.do('leaveInOutbox', DATA);
      await writer.kill();
      expect(await pendingChanges(name)).toBe(6);

      await using reader = await AppProcess.start('schedules', to, server, name);
      await until(async () => (await reader.do('calls')).length >= 2, 'the due jobs run', undefined, 100);
      const calls = await reader.do('calls');
      expect(calls.sort((one, other) => one.name.localeCompare(other.name))).toEqual([
        { name: 'scheduled', data: DATA, attempt: 1 },
        { name: 'triggered', data: 'triggered', attempt: 1 },
      ]);
      const { jobs } = await reader.do('schedules');
      expect(jobs.filter(({ job }) => job !== 'scheduled')).toMatchObject([
        { job: 'paused', paused: true, pausedBy: 'operator' },
        { job: 'rescheduled', pattern: '0 9 29 2 *', timeZone: 'UTC' },
        { job: 'resumed', paused: false },
        { job: 'triggered' },
      ]);
      expect(await pendingChanges(name)).toBe(0);
    },
  );
}
