import { NestFactory } from '@nestjs/core';
import { LeaderService, memory } from 'nestjs-interlock';
import { faulty } from 'nestjs-interlock/testing';
import type { Cleanup } from '../../shared/run-sample.js';
import { ReportModule } from '../report/report.module.js';
import type { History, Replica, Cluster } from './cluster.js';

/** Starts four applications in this process. They share only the in-memory backend. */
export async function startEmbeddedCluster(
  names: readonly string[],
  history: History,
  cleanup: Cleanup,
): Promise<Cluster> {
  const server = memory();
  const start = async (name: string): Promise<Replica> => {
    const backend = faulty(server);
    const eventLog = {
      write: (event: object) => void history.push({ ...event, replica: name } as never),
    };
    const module = ReportModule.register({ name, prefix: 'nightly-report', backend, eventLog });
    // A partitioned replica would log an error every second.
    const app = await NestFactory.createApplicationContext(module, { logger: ['fatal'] });
    cleanup.add(() => {
      backend.plan = [];
      return app.close();
    });
    return {
      name,
      resign: () => app.get(LeaderService).resign(),
      // Requests never reach the backend and get no response.
      injectFault: () => (backend.plan = () => 'hang'),
    };
  };
  const replicas: Replica[] = [];
  for (const name of names) replicas.push(await start(name));
  return {
    title: 'embedded: one process, no server',
    fault: 'is partitioned from the lock server',
    replicas,
  };
}
