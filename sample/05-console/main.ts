/** `npm start -- 05`: a shop with three replicas and the web console. See README.md. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { FlagError, runSample, type Cleanup } from '../shared/run-sample.js';
import { deleteKeys, redisFor } from '../shared/redis.js';
import { replicaProcesses } from '../shared/replica-processes.js';
import { withoutPassword } from '../shared/server.js';
import type { ShopOptions } from './shop/shop.module.js';

const HELP = `npm start -- 05 [flags]

  --url redis://…   use an existing Redis server (default: start a temporary one)
  --seconds 60      stop after this many seconds (default: run until Ctrl-C)
  --help            show this help`;

const REPLICAS = ['replica-1', 'replica-2', 'replica-3'];
const replicaFile = fileURLToPath(import.meta.resolve('./demo/replica.process.js'));

await runSample({
  help: HELP,
  options: { url: { type: 'string' }, seconds: { type: 'string' } },
  successMessage: 'All replicas stopped.',
  runsUntilStopped: true,
  run: async ({ seconds = 'Infinity', ...flags }, cleanup) => {
    if (!(Number(seconds) > 0))
      throw new FlagError(`--seconds ${seconds} is not a positive number; use a value such as 60.`);
    await open(await redisFor({ ...flags, backend: 'redis' }, cleanup), cleanup);
    const endMs = performance.now() + Number(seconds) * 1_000;
    while (performance.now() < endMs) await sleep(100);
    return [];
  },
});

async function open(url: string, cleanup: Cleanup): Promise<void> {
  const prefix = `shop-${randomUUID().slice(0, 8)}`;
  cleanup.add(() => deleteKeys(url, prefix));
  const start = replicaProcesses<ShopOptions>(replicaFile, cleanup);
  const replicas = await Promise.all(REPLICAS.map((name) => start<string>({ name, prefix, url })));
  console.log(`Shop: three replicas (${withoutPassword(url)}), with jobs, shards, a queue and customers\n`);
  console.log(`  console        ${replicas[0]?.ready}`);
  console.log('\nPress Ctrl-C to stop.');
}
