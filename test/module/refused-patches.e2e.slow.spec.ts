import { expect, test } from '@jest/globals';
import type { ModuleMetadata } from '@nestjs/common';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-interlock';
import { closeLater } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';

const lines = recordLog();

async function start({ imports = [], providers = [] }: ModuleMetadata): Promise<void> {
  const metadata = { imports: [LockModule.forRoot(), ...imports], providers };
  await closeLater(await Test.createTestingModule(metadata).compile()).init();
}

test('the supported libraries accept every patch', async () => {
  await start({ imports: [ScheduleModule.forRoot(), EventEmitterModule.forRoot()] });
  expect(lines.warn).toEqual([]);
});

class FutureScheduleExplorer {
  explore(): void {}
  lookupSchedulers(): void {}
}

class FutureEventLoader {
  loadEventListeners(): void {}
  subscribeToEventIfListener(): void {}
}

class FutureBullExplorer {
  static readonly _workerClass = class {
    processJob(): void {}
  };
  registerWorkers(): void {}
  handleProcessor(): void {}
}

class FrozenPrismaClient {
  $transaction(): void {}
  $executeRawUnsafe(): void {}
  _request(): void {}
  _createItxClient(): void {}
}
Object.freeze(FrozenPrismaClient.prototype);

test.each([
  ['@nestjs/schedule', FutureScheduleExplorer, 'locks.scope()'],
  ['@nestjs/event-emitter', FutureEventLoader, 'locks.scope()'],
  ['BullMQ', FutureBullExplorer, 'locks.scope()'],
  ['Prisma', FrozenPrismaClient, 'released before the commit'],
])(
  'a version of %s that refuses a patch gets one warning, and the application starts',
  async (library, type, advice) => {
    await start({ providers: [type] });
    expect(lines.warn).toEqual([expect.stringContaining(`of ${library}, because`)]);
    expect(lines.warn[0]).toContain(advice);
  },
);
