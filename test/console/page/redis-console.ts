import { join } from 'node:path';
import { beforeAll } from '@jest/globals';
import { Injectable, type CanActivate, type Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobHandler,
  JobService,
  LockModule,
  LockService,
  OncePerTick,
  type JobContext,
} from 'nestjs-interlock';
import { QueueModule, QueueService, type QueueSettings } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import type { Page } from 'playwright-core';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp, isAdmin, StaffGuard } from '../../support/apps/console-app.js';
import { closeLater } from '../../support/apps/http-app.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';
import { useBrowser, visitUrl } from './visit.js';

@Injectable()
class Reports {
  readonly started: string[] = [];
  work: Promise<unknown> | undefined;

  @JobHandler('report')
  async send({ name }: JobContext): Promise<void> {
    this.started.push(name);
    await this.work;
  }

  @Cron('0 0 1 1 *')
  @OncePerTick()
  yearly(): void {
    this.started.push('yearly');
  }
}

interface Setup {
  readonly queues?: QueueSettings;
  readonly guard?: CanActivate;
  readonly providers?: readonly Provider[];
}

export function useConsolePage(): void {
  useBrowser();
  beforeAll(() => run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]));
}

/** An application with jobs, queues and a console, on a Redis of its own behind a proxy. */
export async function redisConsole({ queues = {}, guard, providers = [] }: Setup = {}) {
  const server = await RedisServer.start();
  closeLater({ close: () => server.stop() });
  const proxy = await FaultProxy.to(server.port);
  closeLater({ close: () => proxy.stop() });
  const { app, url, ask } = await consoleApp(
    'Express',
    { guards: [StaffGuard, ...(guard ? [guard] : [])], write: isAdmin },
    {
      imports: [
        ScheduleModule.forRoot(),
        LockModule.forRoot({ backend: redis(proxy.url), prefix: 'shop', shutdownTimeout: '1s' }),
        QueueModule.forRoot(queues),
      ],
      providers: [Reports, ...providers],
    },
  );
  const jobs = app.get(JobService);
  await until(async () => (await jobs.list())[0]?.replicas.length === 1, 'the declared job');
  return {
    server,
    proxy,
    jobs,
    ask,
    locks: app.get(LockService),
    queues: app.get(QueueService),
    reports: app.get(Reports),
    open: (
      at: string,
      { staff = 'admin', ...options }: Parameters<typeof visitUrl>[1] & { staff?: string } = {},
    ) => visitUrl(`${url}/`, { at, extraHTTPHeaders: { 'x-staff': staff }, fails: true, ...options }),
  };
}

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
