import {
  nth,
  type CommandFilter,
  type FaultProxy,
  type StoppedReply,
} from '../../../support/network/fault-proxy.js';
import type { Network, Verb } from '../network.js';

/** A network with one fault proxy per server. Each fault applies to all proxies. */
export abstract class ProxiedNetwork implements Network {
  abstract readonly target: unknown;

  /** @param isBroadcast whether each request goes to all servers, so that its reply must be lost on each */
  protected constructor(
    protected readonly proxies: readonly FaultProxy[],
    private readonly isBroadcast = false,
  ) {}

  protected abstract filterOf(verb: Verb): CommandFilter;

  /** The number of lock requests forwarded. */
  get requests(): number {
    return this.proxies.reduce((sum, { commands }) => sum + commands, 0);
  }

  partition(): void {
    for (const proxy of this.proxies) proxy.pause();
  }

  cut(): void {
    for (const proxy of this.proxies) proxy.cut();
  }

  dropSilently(): void {
    for (const proxy of this.proxies) proxy.dropSilently();
  }

  redirectTo(ports: readonly number[]): void {
    for (const [at, port] of ports.entries()) this.proxies[at]?.redirectTo(port);
  }

  dropNotifications(): void {
    for (const proxy of this.proxies) proxy.dropsNotifications = true;
  }

  holdReplies(): void {
    for (const proxy of this.proxies) proxy.pause('replies');
  }

  watchReplies(listener: ((chunk: Buffer) => void) | undefined): void {
    for (const proxy of this.proxies) proxy.onReply = listener;
  }

  slow(by: Pick<FaultProxy, 'latencyMs' | 'jitterMs' | 'sliceBytes'>): void {
    for (const proxy of this.proxies) Object.assign(proxy, by);
  }

  loseReply(verb: Verb): StoppedReply {
    const filter = this.filterOf(verb);
    const first = nth(1, filter);
    const stopped = this.proxies.map((proxy) => proxy.loseReply(this.isBroadcast ? nth(1, filter) : first));
    return { arrived: Promise.race(stopped.map(({ arrived }) => arrived)), release: () => undefined };
  }

  heal(): void {
    this.slow({ latencyMs: 0, jitterMs: 0, sliceBytes: Infinity });
    for (const proxy of this.proxies) {
      proxy.dropsNotifications = false;
      proxy.traps.clear();
      proxy.releaseMessages();
      proxy.resume();
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
  }
}
