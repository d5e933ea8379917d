import { describe, expect, it } from '@jest/globals';
import { LockModule } from 'nestjs-interlock';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import type { MessageList } from '../../lib/console/state.js';
import { consoleApp, isAdmin, StaffGuard } from '../support/apps/console-app.js';

describe('GET messages', () => {
  it('serves small pages, with payloads only for users with write access', async () => {
    const imports = [LockModule.forRoot(), QueueModule.forRoot()];
    const console = await consoleApp('Express', { guards: [StaffGuard], write: isAdmin }, { imports });
    const ask = (query: string, staff = 'admin') => console.ask(`/messages?${query}`, { staff });
    const list = async (query: string, staff?: string) =>
      (await (await ask(query, staff)).json()) as MessageList;
    const queues = console.app.get(QueueService);
    const message = { data: '€"'.repeat(5_000), key: '€'.repeat(150) };
    const pushed = await queues.pushAll(
      'mail',
      Array.from({ length: 12 }, () => message),
    );
    const delayed = await queues.push('mail', 'later', { delay: '1h' });

    const text = await (await ask('queue=mail&state=waiting')).text();
    expect(Buffer.byteLength(text)).toBeLessThan(12_000);
    const first = JSON.parse(text) as MessageList;
    expect(first.rows[0]?.data).toMatch(/^"€.*…$/);
    const second = await list(`queue=mail&state=waiting&after=${first.next}`, 'reader');
    expect([...first.rows, ...second.rows].map(({ id }) => id)).toEqual(pushed.map(({ id }) => id));
    expect(second.next).toBeUndefined();
    expect(second.rows[0]).toEqual({
      id: pushed[10]?.id,
      key: expect.stringMatching(/^€+…$/),
      deliveries: 0,
      blocked: true,
    });
    expect(await list('queue=mail&state=delayed')).toEqual({
      rows: [{ id: delayed.id, deliveries: 0, blocked: false, dueMs: expect.any(Number), data: '"later"' }],
    });

    for (const query of [
      'queue=mail',
      'state=waiting',
      'queue=mail&state=waiting&after=%20',
      `queue=mail&state=delayed&after=${first.next}`,
    ])
      expect([query, (await ask(query)).status]).toEqual([query, 400]);
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 12, delayed: 1, inFlight: 0 });
  });
});
