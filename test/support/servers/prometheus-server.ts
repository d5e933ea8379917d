import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findProgram } from '../../../scripts/servers/programs.mjs';
import { freePort } from '../network/ports.js';
import { GuardedProcess } from '../processes/guarded-process.js';
import { untilReady } from '../until.js';
import { ServerStartError } from './server-start-error.js';

export interface Series {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

interface QueryResponse {
  readonly error?: string;
  readonly data: { readonly result: readonly { metric: Record<string, string>; value: [number, string] }[] };
}

/** Scales the durations and age thresholds of alert rules, so that a minute takes that many seconds. */
export function withShorterMinutes(rules: string, seconds: number): string {
  return rules
    .replace(/\b(\d+)([ms])\b/g, (_, count: string, unit: string) => {
      const minutes = Number(count) / (unit === 's' ? 60 : 1);
      return `${Math.round(minutes * seconds * 1_000)}ms`;
    })
    .replace(/(?<=_age.*> )\d+/g, (age) => `${(Number(age) / 60) * seconds}`);
}

/** Prometheus, scraping and evaluating rules twice a second. */
export class PrometheusServer implements AsyncDisposable {
  private constructor(
    private readonly url: string,
    private readonly folder: string,
    private readonly process: GuardedProcess,
  ) {}

  /** @param targets the loopback port of each scrape job */
  static async start(rules: string, targets: Readonly<Record<string, number>>): Promise<PrometheusServer> {
    const program = findProgram('prometheus');
    if (!program)
      throw new Error('Prometheus is missing: run `node scripts/servers/prerequisites.mjs prometheus`.');
    const folder = await mkdtemp(join(tmpdir(), 'interlock-prometheus-'));
    const configuration = {
      global: { scrape_interval: '500ms', scrape_timeout: '500ms', evaluation_interval: '500ms' },
      rule_files: ['rules.yml'],
      scrape_configs: Object.entries(targets).map(([job, port]) => ({
        job_name: job,
        static_configs: [{ targets: [`127.0.0.1:${port}`] }],
      })),
    };
    await writeFile(join(folder, 'rules.yml'), rules);
    await writeFile(join(folder, 'prometheus.yml'), JSON.stringify(configuration));
    const address = `127.0.0.1:${await freePort()}`;
    const guarded = await GuardedProcess.start(folder, program, [
      `--config.file=${join(folder, 'prometheus.yml')}`,
      `--storage.tsdb.path=${join(folder, 'data')}`,
      `--web.listen-address=${address}`,
    ]);
    const server = new PrometheusServer(`http://${address}`, folder, guarded);
    await server.becomesReady(Object.keys(targets).length);
    return server;
  }

  /** Rejects if the expression is invalid. */
  async query(expression: string): Promise<Series[]> {
    const response = await fetch(`${this.url}/api/v1/query?query=${encodeURIComponent(expression)}`);
    const { error, data } = (await response.json()) as QueryResponse;
    if (error !== undefined) throw new Error(`${expression}: ${error}`);
    return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.process.kill();
    await rm(this.folder, { recursive: true, force: true });
  }

  private async becomesReady(targets: number): Promise<void> {
    const hasScraped = async (): Promise<boolean> =>
      (await this.query('up == 1').catch(() => [])).length === targets;
    try {
      await untilReady(hasScraped, 'Prometheus has scraped its targets', undefined, 200);
    } catch {
      const log = await readFile(join(this.folder, 'server.log'), 'utf8').catch(() => '');
      await this[Symbol.asyncDispose]();
      throw new ServerStartError(`Prometheus did not start:\n${log}`);
    }
  }
}
