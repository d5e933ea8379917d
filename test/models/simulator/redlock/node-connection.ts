import { RedisVoter } from '../../../../lib/backends/redlock/redis-voter.js';
import { RestartQuarantine } from '../../../../lib/backends/redlock/restart-quarantine.js';
import type { RedisConnection } from '../../../../lib/backends/redis/client/redis-connection.js';
import type { ScriptRequest } from '../../../../lib/backends/redis/operations/script-request.js';
import { NotificationRouter, type Handoff } from '../../../../lib/backends/shared/notification-router.js';
import { BackendError } from '../../../../lib/spi/backend-error.js';
import type { BackendContext } from '../../../../lib/spi/lock-backend.js';
import type { Subscriber } from '../../../support/backends/simulated-node.js';
import type { Host } from '../host.js';
import type { World } from '../servers.js';
import type { NodeServer } from './node-server.js';
import { MAX_TTL_MS } from './quorum-plan.js';

/** One TCP connection, on which requests and responses each keep their order. */
interface Socket {
  arrivalMs: number;
  responseMs: number;
  state: 'open' | 'closed' | 'closed with requests in flight';
  readonly pending: Set<(error: Error) => void>;
}

const newSocket = (): Socket => ({ arrivalMs: 0, responseMs: 0, state: 'open', pending: new Set() });

/** Takes the place of the `RedisConnection` between one process and one node, under the real voter and quarantine. */
export class NodeConnection implements Subscriber {
  /** When its latest fault ends, in simulation time. */
  faultyUntilMs = -Infinity;
  private socket = newSocket();
  private outages = 0;
  private router: NotificationRouter | undefined;
  private onReconnect: (() => void) | undefined;

  constructor(
    private readonly world: World,
    private readonly client: Host,
    private readonly server: NodeServer,
  ) {}

  async open(context: BackendContext, isDurable: boolean): Promise<RedisVoter> {
    const { server } = this;
    const router = (this.router = Object.assign(new NotificationRouter(context), { channel: 'channel' }));
    // The application starts with its connections open.
    const node = { stream: {}, info: async () => server.info() };
    const connection = {
      clock: this.client,
      client: { options: {} },
      notifications: router,
      servers: { address: server.host.name, slotOf: () => 0, nodeOf: () => node, primaries: () => [node] },
      run: (request: ScriptRequest) => this.run(request),
      health: async () => [{ role: 'primary', state: this.outages > 0 ? 'down' : 'up' }],
      assertOpen: () => undefined,
      close: async () => undefined,
    } as unknown as RedisConnection;
    const quarantine = new RestartQuarantine(connection, MAX_TTL_MS, isDurable, false);
    await quarantine.start();
    node.info = () => this.exchange(() => server.info());
    const voter = new RedisVoter('', this.client, true);
    voter.attach({ connection, quarantine, directHandoff: true, acks: undefined });
    this.onReconnect = () => {
      node.stream = {};
      router.wakeAll();
      voter.onReconnect();
      context.revalidate();
    };
    return voter;
  }

  stall(direction: 'arrivalMs' | 'responseMs', forMs: number): void {
    const untilMs = this.world.time.nowMs + forMs;
    this.socket[direction] = Math.max(this.socket[direction], untilMs);
    this.faultyUntilMs = Math.max(this.faultyUntilMs, untilMs);
  }

  /** @param isRestart true if no request in flight can reach the server any more */
  disconnect(forMs: number, isRestart = false): void {
    const { socket, client } = this;
    const { time, random } = this.world;
    this.outages++;
    this.faultyUntilMs = Math.max(this.faultyUntilMs, time.nowMs + forMs);
    socket.state = isRestart || random.chance(0.5) ? 'closed' : 'closed with requests in flight';
    client.receive(() => {
      for (const fail of socket.pending) fail(new BackendError('the connection broke', 'unknown'));
    });
    time.after(forMs, () => {
      if (--this.outages > 0) return;
      client.receive(() => {
        if (this.outages > 0 || this.socket.state === 'open') return;
        this.socket = newSocket();
        this.onReconnect?.();
      });
    });
  }

  hint(owner: string, handoff?: Handoff): boolean {
    const { time, random, plan } = this.world;
    if (this.socket.state !== 'open' || this.client.isDead) return false;
    const message = handoff ? `=${handoff.fence}|${handoff.aliveUntil}|${owner}` : owner;
    const { lostHints, lateHints, strayMs } = plan.network;
    const lateMs = random.chance(lateHints) ? random.next() * strayMs : 0;
    if (!random.chance(lostHints))
      time.after(this.delayMs() + lateMs, () => this.client.receive(() => this.router?.receive(message)));
    return true;
  }

  private async run(request: ScriptRequest): Promise<unknown> {
    const reply = await this.exchange(() => {
      const result = this.server.execute(request, this);
      const { verb, key, args } = request;
      const line = `${this.server.host.name} does ${verb} ${key} for ${this.client.name}: ${args.join(' ')} -> ${JSON.stringify(result)}`;
      this.world.trace?.(line);
      return result;
    });
    return request.parse(reply, () => false);
  }

  private exchange<T>(step: () => T): Promise<T> {
    const { socket, client, server } = this;
    const { time } = this.world;
    if (socket.state !== 'open') return Promise.reject(new BackendError('there is no connection', 'denied'));
    const sentAtMs = time.nowMs;
    return new Promise((resolve, reject) => {
      socket.pending.add(reject);
      socket.arrivalMs = Math.max(socket.arrivalMs, sentAtMs + this.delayMs());
      time.at(socket.arrivalMs, () => {
        if (socket.state === 'closed' || server.restartedAtMs > sentAtMs) return;
        const reply = step();
        if (socket.state !== 'open') return;
        socket.responseMs = Math.max(socket.responseMs, time.nowMs + this.delayMs());
        time.at(socket.responseMs, () => {
          if (socket.state === 'open') client.receive(() => socket.pending.delete(reject) && resolve(reply));
        });
      });
    });
  }

  /** Skewed towards low latency. */
  private delayMs(): number {
    const { minMs, maxMs } = this.world.plan.network;
    return minMs + (maxMs - minMs) * this.world.random.next() ** 3;
  }
}
