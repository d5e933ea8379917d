import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { findCondaServer } from '../../../scripts/servers/conda-servers.mjs';
import { findProgram } from '../../../scripts/servers/programs.mjs';
import { freePort, isListening } from '../network/ports.js';
import { GuardedProcess } from '../processes/guarded-process.js';
import { untilReady } from '../until.js';
import { scratchParent } from './scratch-parent.js';
import { ServerStartError } from './server-start-error.js';

const HOST = '127.0.0.1';

export interface MessageBroker {
  readonly url: string;
  stop(): Promise<void>;
}

export function startNats(): Promise<MessageBroker> {
  return start('nats', findProgram('nats-server'), (port) => `listen: ${HOST}:${port}`);
}

export function startMosquitto(): Promise<MessageBroker> {
  const settings = (port: number) => `listener ${port} ${HOST}\nallow_anonymous true\nset_tcp_nodelay true`;
  const prefix = findCondaServer('mosquitto-2');
  return start('mqtt', prefix && join(prefix, 'sbin/mosquitto'), settings);
}

/** @param protocol also the name of the prerequisite */
async function start(
  protocol: string,
  program: string | undefined,
  settings: (port: number) => string,
): Promise<MessageBroker> {
  if (!program)
    throw new Error(`The broker is missing: run \`node scripts/servers/prerequisites.mjs ${protocol}\`.`);
  const folder = await mkdtemp(join(scratchParent(), `interlock-${protocol}-`));
  const [port, file] = [await freePort(), join(folder, 'broker.conf')];
  await writeFile(file, `${settings(port)}\n`);
  const guarded = await GuardedProcess.start(folder, program, ['-c', file]);
  const stop = async (): Promise<void> => {
    await guarded.kill();
    await rm(folder, { recursive: true, force: true });
  };
  try {
    await untilReady(() => isListening(port), `${program} listens`);
    return { url: `${protocol}://${HOST}:${port}`, stop };
  } catch (error) {
    const log = await readFile(join(folder, 'server.log'), 'utf8').catch(() => '');
    await stop();
    throw new ServerStartError(`${program} did not start: ${String(error)}\n${log}`);
  }
}
