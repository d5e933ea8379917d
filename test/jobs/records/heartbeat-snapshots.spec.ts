import { afterEach, expect, it, jest } from '@jest/globals';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { MemoryJobLogStore } from '../../../lib/jobs/records/stores/memory/memory-job-log-store.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import { Instances } from '../../support/apps/instances.js';

const instances = new Instances();
afterEach(() => void jest.restoreAllMocks());

it.each([
  [5, 60],
  [100, 10],
])(
  '%i instances keep the heartbeat log short, and about eight at most offer a snapshot',
  async (count, rounds) => {
    const clients: JobLogClient[] = [];
    while (clients.length < count)
      clients.push(new JobLogClient(runtimeOf((await instances.start()).locks).context.server));
    const beat = async (jobs?: string[]): Promise<void> => {
      for (const [nth, client] of clients.entries())
        await client.addReplicaEntry({ type: 'alive', replica: `web-${nth}`, ...(jobs && { jobs }) }, []);
    };
    await beat(['report']);
    await beat();
    const exchange = jest.spyOn(MemoryJobLogStore.prototype, 'exchange');
    for (let round = 0; round < rounds; round++) await beat();

    const appends = exchange.mock.calls.flatMap(([append]) => append ?? []);
    expect(appends.filter(({ base }) => base !== undefined).length).toBeLessThan(12 * rounds);
    // A heartbeat has about 50 characters.
    expect(Math.max(...appends.map(({ position }) => position.length))).toBeLessThan(4_000 + 3 * 50 * count);
    expect(clients[0]!.replicas.all).toHaveLength(count);
  },
);
