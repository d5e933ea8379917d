import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import net, { type AddressInfo, type LookupFunction, type Server, type Socket } from 'node:net';
import { jest } from '@jest/globals';
import { freePort } from '../../../support/network/ports.js';

const HOST = '127.0.0.1';
/** Only the library's own channels; the drivers subscribe to others. */
const SUBSCRIPTION = /\nsubscribe\r\n\$\d+\r\n(?:interlock:|\+switch-master)/i;
const SCRIPT = /\nevalsha\r\n/i;

const { createConnection } = net;
const current = new AsyncLocalStorage<Firewall>();
let closedPort: Promise<number> | undefined;

/** One connection through the firewall. */
export interface Link {
  readonly near: Socket;
  readonly far: Socket;
  readonly port: number;
  /** Its bytes are discarded. */
  isDead: boolean;
  hasSubscribed: boolean;
  hasRunScripts: boolean;
}

/** What happens to a new connection. `unanswered` loses the SYN, so the connection is only established later. */
export type Policy = 'accepted' | 'refused' | 'black-holed' | 'unanswered';

/**
 * Sits between one client and all its servers. It diverts sockets as they are created, because Sentinels and cluster
 * nodes announce their real addresses, so that a client would bypass an ordinary proxy.
 */
export class Firewall {
  readonly links = new Set<Link>();
  /** The number of connections that the client has tried to open. */
  attempts = 0;
  private policyOf: (port: number) => Policy = () => 'accepted';
  private readonly sockets = new Set<Socket>();
  private readonly proxies = new Map<number, Server>();
  private readonly unanswered: (() => void)[] = [];

  private constructor(private readonly closedPort: number) {}

  /** Diverts the sockets that drivers create within {@link run}. Returns a function that undoes this. */
  static install(): () => void {
    const spy = jest.spyOn(net, 'createConnection').mockImplementation(((options: net.TcpNetConnectOpts) => {
      return current.getStore()?.divert(options) ?? createConnection(options);
    }) as typeof createConnection);
    return () => spy.mockRestore();
  }

  static async before(ports: readonly number[]): Promise<Firewall> {
    const firewall = new Firewall(await (closedPort ??= freePort()));
    for (const port of ports) {
      const proxy = net.createServer((near) => firewall.join(near, port));
      await once(proxy.listen(0, HOST), 'listening');
      firewall.proxies.set(port, proxy);
    }
    return firewall;
  }

  /** The client's open sockets, including those that are still connecting. */
  get openSockets(): number {
    return [...this.sockets].filter(({ destroyed }) => !destroyed).length;
  }

  /** Everything that `work` starts, however late, connects through this firewall. */
  run<T>(work: () => T): T {
    return current.run(this, work);
  }

  /** @param port default: all servers */
  setPolicy(policy: Policy, port?: number): void {
    this.policyOf = (to) => (port === undefined || to === port ? policy : 'accepted');
    for (const answer of this.unanswered.splice(0)) answer();
  }

  /** Forgets connections without telling either side, as a NAT does. */
  drop(which: (link: Link) => boolean = () => true): void {
    for (const link of this.links) if (which(link)) link.isDead = true;
  }

  reset(which: (link: Link) => boolean = () => true): void {
    for (const link of this.links) if (which(link)) link.near.resetAndDestroy();
  }

  async close(): Promise<void> {
    for (const { near } of this.links) near.destroy();
    await Promise.all([...this.proxies.values()].map((proxy) => once(proxy.close(), 'close')));
  }

  private divert(options: net.TcpNetConnectOpts): Socket | undefined {
    const port = Number(options.port);
    const proxy = this.proxies.get(port)?.address() as AddressInfo | null | undefined;
    if (!proxy) return undefined;
    this.attempts++;
    const policy = this.policyOf(port);
    // A held name lookup keeps the socket in the connecting state.
    const lookup: LookupFunction = (_name, { all }, done) =>
      void this.unanswered.push(() => done(null, all ? [{ address: HOST, family: 4 }] : HOST, 4));
    const socket = createConnection({
      ...options,
      port: policy === 'refused' ? this.closedPort : proxy.port,
      ...(policy === 'unanswered' && { host: 'localhost', lookup }),
    });
    this.sockets.add(socket.once('close', () => this.sockets.delete(socket)));
    return Object.defineProperty(socket, 'remotePort', { value: port });
  }

  private join(near: Socket, port: number): void {
    const far = createConnection(port, HOST);
    const isDead = this.policyOf(port) === 'black-holed';
    const link: Link = { near, far, port, isDead, hasSubscribed: false, hasRunScripts: false };
    this.links.add(link);
    near.on('data', (bytes) => {
      if (link.isDead) return;
      link.hasSubscribed ||= SUBSCRIPTION.test(String(bytes));
      link.hasRunScripts ||= SCRIPT.test(String(bytes));
      far.write(bytes);
    });
    far.on('data', (bytes) => link.isDead || near.write(bytes));
    // Even for a dead link, where it stands for the server's keepalive.
    near.on('close', () => {
      this.links.delete(link);
      far.destroy();
    });
    far.on('close', () => link.isDead || near.destroy());
    for (const socket of [near, far]) socket.setNoDelay(true).on('error', () => undefined);
  }
}
