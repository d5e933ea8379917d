import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { findCondaServer } from '../../../scripts/servers/conda-servers.mjs';
import { freePort, isListening } from '../network/ports.js';
import { GuardedProcess } from '../processes/guarded-process.js';
import { untilReady } from '../until.js';
import { scratchParent } from './scratch-parent.js';
import { ServerStartError } from './server-start-error.js';

const HOST = '127.0.0.1';
const START_LIMIT_MS = 120_000;

/** A RabbitMQ broker with its own port mapper (epmd). All their listeners are on free loopback ports. */
export class RabbitMqServer {
  private readonly processes: GuardedProcess[] = [];

  private constructor(
    readonly port: number,
    private readonly folder: string,
  ) {}

  static async start(): Promise<RabbitMqServer> {
    const prefix = findCondaServer('rabbitmq-4');
    if (!prefix)
      throw new Error('RabbitMQ is missing: run `node scripts/servers/prerequisites.mjs rabbitmq`.');
    const folder = await mkdtemp(join(scratchParent(), 'interlock-rabbitmq-'));
    const server = new RabbitMqServer(await freePort(), folder);
    try {
      await server.launch(prefix);
      return server;
    } catch (error) {
      const log = await readFile(join(folder, 'server.log'), 'utf8').catch(() => '');
      await server.stop();
      throw new ServerStartError(`RabbitMQ did not start: ${String(error)}\n${log}`);
    }
  }

  get url(): string {
    return `amqp://${HOST}:${this.port}`;
  }

  async stop(): Promise<void> {
    for (const one of this.processes.splice(0).reverse()) await one.kill();
    await rm(this.folder, { recursive: true, force: true });
  }

  private async launch(prefix: string): Promise<void> {
    const { folder, port } = this;
    const epmdPort = await freePort();
    const settings = [`listeners.tcp.1 = ${HOST}:${port}`, `distribution.listener.interface = ${HOST}`];
    await writeFile(join(folder, 'rabbitmq.conf'), `${settings.join('\n')}\n`);
    const environment = Object.entries({
      PATH: `${join(prefix, 'bin')}:${process.env['PATH']}`,
      HOME: folder,
      ERL_EPMD_ADDRESS: HOST,
      ERL_EPMD_PORT: epmdPort,
      // also applies to the short-lived node that the broker starts first
      ERL_AFLAGS: '-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}',
      // Its syslog client opens a UDP socket even when unused.
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}',
      RABBITMQ_NODENAME: 'rabbit@localhost',
      RABBITMQ_DIST_PORT: await freePort(),
      RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
      RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
      RABBITMQ_MNESIA_BASE: join(folder, 'data'),
      RABBITMQ_LOG_BASE: folder,
      RABBITMQ_LOGS: '-',
    }).map(([name, value]) => `${name}=${value}`);
    const run = async (program: string, listensOn: number): Promise<void> => {
      this.processes.push(await GuardedProcess.start(folder, 'env', [...environment, join(prefix, program)]));
      await untilReady(() => isListening(listensOn), `${program} listens`, START_LIMIT_MS, 200);
    };
    // Erlang would otherwise start it as a daemon, which outlives the test.
    await run('bin/epmd', epmdPort);
    await run('lib/rabbitmq/sbin/rabbitmq-server', port);
  }
}
