/**
 * An application whose collector is down. It logs the steps of its shutdown. Its arguments are the URL of Redis and
 * the path of a {@link Recipe}.
 */
import 'reflect-metadata';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Post, type INestApplication, type Provider, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { TracerProvider, BatchSpanProcessor, type SpanExporter } from '@opentelemetry/sdk-trace';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locked, LockModule } from '../../../lib/index.js';
import { Gate } from '../../support/gate.js';

interface Recipe {
  readonly providers: Provider[];
  readonly controllers?: Type[];
  install(app: INestApplication): void;
}

const EXPORT_FAILED = 1;
const log = (line: string): void => void process.stdout.write(`${line}\n`);

const exporter: SpanExporter = {
  export: (spans, done) => {
    for (const { name } of spans) log(`exported ${name}`);
    done({ code: EXPORT_FAILED, error: new Error('The collector is down.') });
  },
  shutdown: async () => undefined,
};
const processor = new BatchSpanProcessor({ exporter, scheduledDelayMillis: 3_600_000 });
const sdk = new TracerProvider({ spanProcessors: [processor] });

async function work(name: string, end: Promise<unknown>): Promise<void> {
  const span = sdk.getTracer('shop').startSpan(name);
  log(`started ${name}`);
  await end;
  span.end();
}

@Controller()
class Orders {
  private readonly lastHook = new Gate();

  /** Ends at a line of input. */
  @Post('awaited')
  @Locked('order:7')
  async awaited(): Promise<void> {
    await work('awaited', once(process.stdin, 'data'));
  }

  /** Outlasts `onApplicationShutdown`. */
  @Post('abandoned')
  @Locked('order:8')
  async abandoned(): Promise<void> {
    await work(
      'abandoned',
      this.lastHook.opened.then(() => sleep(100)),
    );
  }

  /** Terminus delays the shutdown here, but only for this signal. */
  beforeApplicationShutdown(signal?: string): void {
    log(`closing at ${signal}`);
  }

  onApplicationShutdown(): void {
    this.lastHook.open();
  }
}

const [url = '', recipe = ''] = process.argv.slice(2);
Object.assign(globalThis, { sdk });
const { providers, controllers = [], install } = (await import(recipe)) as Recipe;
const imports = [LockModule.forRoot({ backend: redis(url), prefix: 'interlock' })];
const root = { module: class Shop {}, imports, controllers: [Orders, ...controllers], providers };
const app = await NestFactory.create(root, { logger: false, abortOnError: false });
install(app);
await app.listen(0, '127.0.0.1');
process.stdin.on('end', () => process.exit(2)).resume();
log(await app.getUrl());
