import type { Clock } from '../../../common/clock.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import { BackendError } from '../../../spi/backend-error.js';
import { ClusterServers } from '../servers/cluster-servers.js';
import { OneServer } from '../servers/one-server.js';
import { closeClient, createClient } from './own-client.js';
import { clientOf, letGo, type GivenClient } from './given-client.js';
import {
  isCluster,
  isIoredis4,
  isSentinelClient,
  usesTls,
  type RedisClient,
  type RedisNode,
} from './redis-client.js';
import { cannotStart, isDemoted, isMissingScript, notRunning, NotSent, redisError } from '../redis-error.js';
import { FenceTime } from '../servers/fence-time.js';
import { RedisHints } from '../wake-ups/redis-hints.js';
import { assertReplicated } from '../servers/replica-acks.js';
import type { RedisServers } from '../servers/redis-servers.js';
import { sendAnsweredLast } from '../wake-ups/answered-last.js';
import { resendsNothing, resendsOf, type Repeated } from './resends.js';
import { ScriptCall, takesScriptCalls } from '../steps/script-call.js';
import type { Step } from '../steps/step.js';
import { settingsWarnings } from './risky-settings.js';
import { SilenceWatch } from './silence-watch.js';
import { within } from '../../shared/time-limit.js';
import { reportWarning } from '../../shared/connection/connection-diagnostics.js';
import { untestedDriver } from '../../shared/connection/driver-version.js';
import type { RedisConfig } from './connection-config.js';
import { nextTick } from '../../../common/native-scheduling.js';

/** A server that has not answered by then is said to be down. */
const START_LIMIT_MS = 5000;
/** How often an address that led to a replica is tried anew. */
const LOOK_AGAIN_MS = 5_000;
/** So many commands go out together. */
const GROUP = 16;

type Stream = NonNullable<RedisNode['stream']>;

/** What `redis()` was given. */
export type RedisTarget = { readonly client: GivenClient } | RedisConfig;

/** What commands go through, whoever made the client, and however many servers are behind it. */
export class RedisConnection {
  readonly hints: RedisHints;
  readonly servers: RedisServers;
  /** The client, when it can be given our own form of a command. */
  private readonly direct: RedisNode | undefined;
  private readonly resends: () => Repeated;
  /** Not where a claim may reach another server than the one before it without our knowing. */
  private readonly fenceTime: FenceTime | undefined;
  private silence: SilenceWatch | undefined;
  private gathered = 0;
  private movedOnAtMs = -Infinity;
  private isClosed = false;

  private constructor(
    readonly client: RedisClient,
    private readonly context: BackendContext,
    private readonly own: boolean,
  ) {
    this.servers = isCluster(client)
      ? new ClusterServers(client, context, own)
      : new OneServer(client, context, own);
    this.hints = new RedisHints(context);
    this.direct = takesScriptCalls(client) ? client : undefined;
    this.resends = own ? resendsNothing : resendsOf(client, context.clock);
    this.fenceTime = own && this.direct ? new FenceTime() : undefined;
  }

  /** Connects, checks the servers, and teaches them the scripts. Leaves nothing open when it fails. */
  static async open(
    target: RedisTarget,
    context: BackendContext,
    replicas: number,
  ): Promise<RedisConnection> {
    if ('client' in target)
      return RedisConnection.start(new RedisConnection(clientOf(target.client), context, false), replicas);
    const { url, options, login, diagnostics } = target;
    const start = async (credentials?: object): Promise<RedisConnection> =>
      RedisConnection.start(
        new RedisConnection(await createClient(url, options, credentials), context, true),
        replicas,
      );
    return diagnostics.connect(context, () =>
      start(login).catch(async (error: unknown) => {
        if (!login || !(error instanceof BackendError) || !/WRONGPASS|NOPERM|NOAUTH/.test(error.message))
          throw error;
        // Earlier releases ignored these options, so a working configuration may have stale ones.
        const connection = await start().catch(() => Promise.reject(error));
        reportWarning(
          context,
          'Redis rejected the `username` or `password` option, so the credentials in the URL are used. Correct or remove the option.',
        );
        return connection;
      }),
    );
  }

  private static async start(connection: RedisConnection, replicas: number): Promise<RedisConnection> {
    try {
      await connection.begin(replicas);
    } catch (error) {
      const { client, servers } = connection;
      const cause = error instanceof BackendError ? error : await (servers.causeOf?.(error) ?? error);
      await connection.close();
      throw cause instanceof BackendError ? cause : cannotStart(servers.address, cause, usesTls(client));
    }
    return connection;
  }

  get clock(): Clock {
    return this.context.clock;
  }

  /** Whether the next number will do for a fence of that lock. */
  countsOn(key: string, nowMs: number): boolean {
    return this.fenceTime?.isFresh(this.servers.fenceName(key), streamOf(this.client), nowMs) === true;
  }

  /** The answer to a claim that was sent at `sentAtMs` brought a fence by the server's time. */
  noteFenceTime(key: string, sentAtMs: number): void {
    this.fenceTime?.given(this.servers.fenceName(key), streamOf(this.client), sentAtMs);
  }

  /** Carries a script out, and says what its reply means. */
  run<T>(step: Step<T>): Promise<T> {
    const { client, direct } = this;
    const stream = streamOf(client);
    const obstacle = obstacleOf(client, stream);
    if (obstacle) return this.repair(step, obstacle, this.resends());
    const isFirst = stream !== undefined && this.gatherWrites(stream);
    try {
      return direct ? this.callDirectly(direct, step) : this.callByName(client, step);
    } finally {
      if (isFirst) nextTick(this.endGathering, stream);
    }
  }

  private callDirectly<T>(direct: RedisNode, step: Step<T>): Promise<T> {
    const call = new ScriptCall(step, this.repair, this.resends());
    if (step.othersFirst && direct.stream) sendAnsweredLast(direct, direct.stream, call);
    else direct.sendCommand(call as never);
    return call.promise;
  }

  private callByName<T>(client: RedisClient, step: Step<T>): Promise<T> {
    const { script, keys, given, read } = step;
    const repeated = this.resends();
    const reply = client.evalsha(script.sha, keys.names.length, ...keys.names, ...given);
    return reply.then(
      (answer) => read(answer, repeated),
      (error: unknown) => this.repair(step, error, repeated),
    );
  }

  /**
   * The client would hand each command to the system by itself, which costs more than all the rest of it. The
   * first one of a turn of the event loop goes at once; what follows in the same turn goes in groups, small
   * enough that the server works on one while the next is written.
   *
   * @returns whether it is the first one, behind which the end of the turn has to be waited for
   */
  private gatherWrites(stream: Stream): boolean {
    if (++this.gathered === 1) return true;
    if (this.gathered % GROUP === 0) stream.uncork();
    if (this.gathered === 2 || this.gathered % GROUP === 0) stream.cork();
    return false;
  }

  private readonly endGathering = (stream: Stream): void => {
    if (this.gathered > 1) stream.uncork();
    this.gathered = 0;
  };

  /**
   * A server that does not know the script (it was restarted, it became the primary, SCRIPT FLUSH) did nothing, so it
   * is asked again with the whole text, which it keeps. That reaches the right node of a cluster by itself.
   */
  private readonly repair = async <T>(step: Step<T>, failure: unknown, repeated: Repeated): Promise<T> => {
    const what = `${step.verb} ${step.key}`.trimEnd();
    const { client, servers } = this;
    if (isDemoted(failure)) this.moveOn();
    const wasRepeated = repeated();
    if (!isMissingScript(failure)) throw redisError(what, servers.address, failure, wasRepeated);
    // the server that did it may have been another one, which knew the script
    const again = this.resends();
    const repeatedNow = (): boolean => wasRepeated || again();
    let reply: unknown;
    try {
      const obstacle = obstacleOf(client);
      if (obstacle) throw obstacle;
      const { script, keys, given } = step;
      reply = await client.eval(script.source, keys.names.length, ...keys.names, ...given);
    } catch (error) {
      throw redisError(what, servers.address, error, repeatedNow());
    }
    return step.read(reply, repeatedNow);
  };

  async scan(node: RedisNode, cursor: string, pattern: string, size: string): Promise<[string, string[]]> {
    try {
      const obstacle = obstacleOf(this.client);
      if (obstacle) throw obstacle;
      return await node.scan(cursor, 'MATCH', pattern, 'COUNT', size);
    } catch (error) {
      throw redisError('list the locks', this.servers.address, error);
    }
  }

  health(limitMs?: number): Promise<readonly NodeHealth[]> {
    return this.servers.health(limitMs);
  }

  /** @throws BackendError when it was closed, though a client that was handed in goes on */
  assertOpen(): void {
    if (this.isClosed) throw notRunning();
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.silence?.stop();
    await Promise.all([
      this.servers.unwatch(),
      this.hints.close(),
      this.own ? closeClient(this.client) : undefined,
    ]);
    letGo(this.client);
  }

  private async begin(replicas: number): Promise<void> {
    const { client, context, own, servers } = this;
    await this.connect();
    if (isIoredis4(client)) reportWarning(context, untestedDriver('ioredis', '5'));
    const warnings = await this.inTime(servers.check());
    if (replicas > 0)
      await this.inTime(Promise.all(servers.primaries().map((node) => assertReplicated(node, replicas))));
    for (const warning of [...warnings, ...(own ? [] : settingsWarnings(client))]) context.report(warning);
    await this.inTime(this.hints.open(servers.subscription(this.hints)));
    servers.watch(() => {
      context.doubt();
      this.hints.refresh();
    });
    if (own) this.silence = new SilenceWatch(() => servers.primaries(), context.clock);
  }

  /** A better server than one that has become a replica is known to the Sentinels, or may be at its address by now. */
  private moveOn(): void {
    const { client, own } = this;
    if (client.status !== 'ready' || isCluster(client)) return;
    const nowMs = this.clock.now();
    if (!isSentinelClient(client) && (!own || nowMs < this.movedOnAtMs + LOOK_AGAIN_MS)) return;
    this.movedOnAtMs = nowMs;
    client.disconnect(true);
  }

  private async connect(): Promise<void> {
    const { client } = this;
    if (client.status === 'ready') return;
    if (client.status === 'end') throw new Error('the supplied client is closed');
    let why: unknown;
    // what a Sentinel says comes first, and tells more than that none of them was of any help
    const note = (error: unknown): void => {
      why ??= error;
    };
    const listen = (toggle: 'on' | 'off'): void => {
      client[toggle]('error', note);
      if (!isCluster(client)) client[toggle]('sentinelError', note);
    };
    const giveUp = new AbortController();
    listen('on');
    try {
      await this.inTime(client.status === 'wait' ? client.connect() : becomesReady(client, giveUp.signal));
    } catch (error) {
      throw why ?? error;
    } finally {
      giveUp.abort();
      // a client of our own that is about to be closed would complain to the console without it
      if (!this.own) listen('off');
    }
  }

  private inTime<T>(work: Promise<T>): Promise<T> {
    return within(this.context.clock, START_LIMIT_MS, work);
  }
}

/**
 * Why nothing can be sent: the client would keep it for later, and carry it out behind our back. So it would while a
 * connection is being closed, though it calls itself ready then.
 */
function obstacleOf(client: RedisClient, stream = streamOf(client)): NotSent | undefined {
  if (client.status !== 'ready') return new NotSent(client.status);
  return stream?.writable === false ? new NotSent('closing') : undefined;
}

/** A cluster has several. */
function streamOf(client: RedisClient): Stream | undefined {
  return 'stream' in client ? client.stream : undefined;
}

/** Until it is given up: somebody else's client may be connecting for as long as it likes. */
function becomesReady(client: RedisClient, givenUp: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const onReady = (): void => settle(resolve);
    const onClose = (): void => settle(() => reject(new Error('the connection was closed')));
    const settle = (then: () => void): void => {
      client.off('ready', onReady);
      client.off('close', onClose);
      then();
    };
    client.on('ready', onReady);
    client.on('close', onClose);
    givenUp.addEventListener('abort', () => settle(() => undefined), { once: true });
  });
}
