/**
 * `npm run bench:instructions -- [decorator …]`: counts the instructions of an HTTP request, which a busy machine
 * does not change. The method is in docs/contributing/benchmarks.md.
 */
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { RedisServer } from '../../test/support/servers/redis-server.js';
import { DECORATORS } from '../libraries/decorators.js';
import { median } from '../meters/stats.js';
import { CountedProcess } from './counted-process.js';

const SERVER = fileURLToPath(new URL('./server-child.ts', import.meta.url));
const ROUTES = ['plain', 'intercepted', 'free'];
const CONNECTIONS = 16;
/** A batch sends one request on each connection. */
const WARM_UP_BATCHES = 400;
const BATCHES_PER_SAMPLE = 10;
const SAMPLES = 5;

async function request(url: string, agent: Agent): Promise<void> {
  const [response] = (await once(get(url, { agent }), 'response')) as [IncomingMessage];
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`${url} has responded with ${body}`);
}

async function measure(decorator: string, redisUrl: string): Promise<void> {
  const args = [...process.execArgv, SERVER, redisUrl, decorator];
  await using server = await CountedProcess.start(process.execPath, args);
  const url = String(await server.nextMessage());
  const agent = new Agent({ keepAlive: true });
  const sendBatch = (route: string): Promise<unknown> =>
    Promise.all(Array.from({ length: CONNECTIONS }, () => request(`${url}/${route}`, agent)));

  // The routes take turns, so that V8 optimizes their shared code for all of them.
  for (let batch = 0; batch < WARM_UP_BATCHES; batch++) for (const route of ROUTES) await sendBatch(route);
  await server.startCounting();
  await server.takeCount();
  for (const route of ROUTES) {
    const samples: number[] = [];
    while (samples.length < SAMPLES) {
      for (let batch = 0; batch < BATCHES_PER_SAMPLE; batch++) await sendBatch(route);
      samples.push((await server.takeCount()) / (BATCHES_PER_SAMPLE * CONNECTIONS * 1_000));
    }
    const figures = [median(samples), Math.min(...samples), Math.max(...samples)];
    const [typical, least, most] = figures.map((thousands) => thousands.toFixed(1));
    console.log(`${decorator}, /${route}: ${typical} thousand instructions (${least} to ${most})`);
  }
}

const names = Object.keys(DECORATORS);
const chosen = process.argv.length > 2 ? process.argv.slice(2) : names;
const unknown = chosen.find((name) => !names.includes(name));
if (unknown !== undefined) throw new Error(`There is no "${unknown}". Choose from "${names.join('", "')}".`);

await ensure(['valgrind', 'redis', 'nest-peers']);
await using redis = await RedisServer.start();
for (const decorator of chosen) await measure(decorator, redis.url);
