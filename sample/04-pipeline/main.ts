/** `npm start -- 04`: four processes handle sixty photos, and one worker is killed mid-run. See README.md. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { QueueService } from 'nestjs-interlock/queues';
import { SignalService } from 'nestjs-interlock/signals';
import { runSample, type Cleanup } from '../shared/run-sample.js';
import { deleteKeys, redisFor } from '../shared/redis.js';
import { replicaProcesses } from '../shared/replica-processes.js';
import { withoutPassword } from '../shared/server.js';
import { AlbumModule, type AlbumOptions } from './album/album.module.js';
import type { Entry } from './album/event-log.js';
import { ProgressTracker } from './demo/progress-tracker.js';

const HELP = `npm start -- 04 [flags]

  --url redis://…   use an existing Redis server (default: start a temporary one)
  --help            show this help`;

const MEMBERS = ['coordinator', 'worker-1', 'worker-2', 'worker-3'];
const PHOTOS = Array.from({ length: 60 }, (_, nth) => `photo-${nth + 1}`);
const memberFile = fileURLToPath(import.meta.resolve('./demo/member.process.js'));

await runSample({
  help: HELP,
  options: { url: { type: 'string' } },
  successMessage: 'No photo was lost, and redelivered photos counted once.',
  run: async (flags, cleanup) => run(await redisFor({ ...flags, backend: 'redis' }, cleanup), cleanup),
});

/** @returns a message for each failed check */
async function run(url: string, cleanup: Cleanup): Promise<readonly string[]> {
  const prefix = `pipeline-${randomUUID().slice(0, 8)}`;
  cleanup.add(() => deleteKeys(url, prefix));
  const tracker = new ProgressTracker();
  const startProcess = replicaProcesses<AlbumOptions, Entry>(memberFile, cleanup);
  const start = async (name: string): Promise<void> => {
    const { child } = await startProcess({ name, prefix, url }, (entry) => {
      if (tracker.write(name, entry)) {
        child.kill('SIGKILL');
        console.log(`  ${name} is killed (SIGKILL) with unacknowledged messages`);
      } else if (!child.killed && child.connected) {
        child.send(entry);
      }
    });
  };
  await Promise.all(MEMBERS.map(start));
  const module = AlbumModule.of({ name: 'customer', prefix, url });
  const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'fatal'] });
  cleanup.add(() => app.close());
  console.log(
    `Pipeline: ${PHOTOS.length} photos, a coordinator and three workers (four processes, ${withoutPassword(url)})\n`,
  );

  const signals = app.get(SignalService);
  if (!(await signals.unicast('album.7.uploaded', PHOTOS)))
    return ['The coordinator did not receive the upload signal'];
  await signals.wait('album.7.ready', { timeout: '1m' });
  const { resized } = tracker;

  const queues = app.get(QueueService);
  let left = await queues.inspect('photos');
  // The last photos have been counted but may not be acknowledged yet.
  for (; left.waiting + left.delayed + left.inFlight > 0; left = await queues.inspect('photos'))
    await sleep(20);

  const { deliveries, redelivered, duplicateCountdowns } = tracker;
  console.log(`\n  photos         ${resized} of ${PHOTOS.length} were done when the latch opened`);
  console.log(`  deliveries     ${deliveries}`);
  console.log(
    `  redelivered    ${redelivered}, each counted once (duplicate countdowns ignored: ${duplicateCountdowns})`,
  );
  console.log(`  dead letters   ${left.dead}`);
  return [
    ...(resized === PHOTOS.length ? [] : [`Only ${resized} photos were done when the latch opened`]),
    ...(left.dead === 0 ? [] : [`${left.dead} photos were moved to the dead-letter queue`]),
  ];
}
