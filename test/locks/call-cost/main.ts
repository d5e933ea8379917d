/** Prints the cost of each call as JSON. Takes the URL of an empty Redis, or starts one. */
import { RedisServer } from '../../support/servers/redis-server.js';
import { CostMeter } from './cost-meter.js';

const meter = await CostMeter.start();
const { measureCalls } = await import('./measured-app.js');

async function printCosts(url: string): Promise<void> {
  process.stdout.write(`${JSON.stringify(await measureCalls(meter, url), undefined, 2)}\n`);
}

const [givenUrl] = process.argv.slice(2);
if (givenUrl === undefined) {
  const server = await RedisServer.start();
  await printCosts(server.url).finally(() => server.stop());
} else await printCosts(givenUrl);
