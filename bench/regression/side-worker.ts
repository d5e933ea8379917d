/** Runs one scenario on its own servers, taking a sample whenever `side.ts` names an entry. */
import { scenarios } from '../scenarios/index.js';
import { collectGarbage } from '../meters/garbage.js';
import { Rig } from '../harness/rig.js';
import { Servers } from '../harness/servers.js';

const [name, pace] = process.argv.slice(2);
const scenario = scenarios.find((one) => one.name === name);
if (!scenario) throw new Error(`There is no scenario "${name}".`);
const servers = await Servers.start(scenario.servers);
const rig = new Rig(servers, pace === 'quick');

async function end(): Promise<never> {
  await rig.close();
  await servers.stop();
  process.exit();
}

if (!process.connected) await end();
process.once('disconnect', () => void end());
process.on('message', (wanted: string) => {
  collectGarbage();
  void scenario.entries
    .find((entry) => entry.name === wanted)
    ?.measure(rig)
    .catch((error: unknown) => ({ remark: `failed: ${String(error).split('\n', 1).join()}` }))
    .then((outcome) => process.connected && process.send?.(outcome));
});
process.send?.('ready');
