import type { ChannelCredentials, Client, ClientDuplexStream, Metadata } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../../common/clock.js';
import { EtcdFailure } from './etcd-failure.js';
import type { Method, GrpcDriver } from './grpc.js';
import type { AnyResponse, Methods } from './messages.js';
import type { RaftTermTracker } from './raft-term-tracker.js';

/** A member that is silent for so long is left; after a third of it, it was asked for a sign of life. */
const STALL_TIMEOUT_MS = 1_000;
/** The same where another one can be asked, and the connection has been made. */
const FAILOVER_TIMEOUT_MS = 600;
const CHECK_INTERVAL_MS = 50;
const LATE_MS = 100;
/** A member that shows life may still not come to an end: the others take that long to replace a leader. */
const CALL_TIMEOUT_MS = 5_000;

/** Servers hang up on whoever pings more often than every five seconds. This is for streams on which nobody speaks. */
const CHANNEL = {
  'grpc.keepalive_time_ms': 6_000,
  'grpc.keepalive_timeout_ms': 2_000,
  'grpc.initial_reconnect_backoff_ms': 50,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // what is tried again, and when, is for the locks to say
  'grpc.enable_retries': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  // The keys of a lease come in one response, which can exceed the default of 4 MiB.
  'grpc.max_receive_message_length': 128 * 2 ** 20,
} as const;

interface Pending {
  readonly sentAtMs: number;
  readonly metadata: Metadata;
  fail(failure: EtcdFailure): void;
}

/** One server of the cluster, and our connection to it, which is made anew when the server falls silent. */
export class Member {
  private client: Client | undefined;
  private readonly pending = new Set<Pending>();
  private readonly streams = new Set<{ cancel(): void }>();
  private respondedAtMs = -Infinity;
  private timer: Timer | undefined;
  private isProbed = false;
  /** Over this connection. */
  private hasResponded = false;

  /**
   * @param address `host:port`
   * @param onInterruption called when an established connection ends or a request times out
   */
  constructor(
    readonly address: string,
    private readonly driver: GrpcDriver,
    private readonly credentials: ChannelCredentials,
    private readonly clock: Clock,
    private readonly hasOthers: boolean,
    private readonly termTracker: RaftTermTracker,
    private readonly onInterruption: () => void,
  ) {}

  /** One call; rejects with an EtcdFailure. */
  send<M extends Method>(method: M, request: Methods[M][0], metadata: Metadata): Promise<Methods[M][1]> {
    return new Promise((resolve, reject) => {
      const { path, requestSerialize, responseDeserialize, requestStream } = this.driver.methodOf(method);
      const pending: Pending = {
        sentAtMs: this.clock.now(),
        metadata,
        fail: (failure) => {
          if (!this.pending.delete(pending)) return;
          reject(failure);
          call.cancel();
        },
      };
      const settle = (error: unknown, response?: AnyResponse): void => {
        if (!this.pending.delete(pending)) return;
        const failure = response ? undefined : EtcdFailure.of(error);
        if (!failure?.shouldFailOver) this.respondedAtMs = this.clock.now();
        this.hasResponded = !failure?.shouldFailOver;
        if (response?.header?.raftTerm)
          this.termTracker.observe(response.header.raftTerm, this.respondedAtMs);
        if (failure) reject(failure);
        else resolve(response as Methods[M][1]);
      };
      this.pending.add(pending);
      this.scheduleCheck();
      const client = this.open();
      let call: { cancel(): void };
      if (requestStream) {
        // one answer to one request: the only one of ours is a sign of life for a lease
        const stream = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
        stream.on('data', (response: object) => settle(undefined, response));
        stream.on('error', settle);
        stream.on('end', () => settle(new Error('the server sent no response')));
        stream.write(request);
        stream.end();
        call = stream;
      } else
        call = client.makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          metadata,
          settle,
        );
    });
  }

  stream<M extends Method>(method: M, metadata: Metadata): ClientDuplexStream<Methods[M][0], Methods[M][1]> {
    const { path, requestSerialize, responseDeserialize } = this.driver.methodOf(method);
    const stream = this.open().makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
    this.streams.add(stream);
    stream.on('close', () => this.streams.delete(stream));
    return stream;
  }

  close(why = 'the connection was closed'): void {
    const { client } = this;
    this.client = undefined;
    this.hasResponded = false;
    this.timer?.clear();
    this.timer = undefined;
    for (const call of this.pending) call.fail(new EtcdFailure(why, false, true));
    for (const stream of this.streams) stream.cancel();
    client?.close();
  }

  private open(): Client {
    if (!this.client) {
      this.client = new this.driver.grpc.Client(this.address, this.credentials, CHANNEL);
      this.monitor(this.client);
    }
    return this.client;
  }

  /** gRPC reconnects silently, so a server that is replaced between two requests causes no error. */
  private monitor(client: Client): void {
    const { READY, SHUTDOWN } = this.driver.grpc.connectivityState;
    const channel = client.getChannel();
    const state = channel.getConnectivityState(false);
    if (state === SHUTDOWN) return;
    channel.watchConnectivityState(state, Infinity, () => {
      if (state === READY) this.onInterruption();
      this.monitor(client);
    });
  }

  /** While somebody waits for an answer, looks whether there is still anybody to give one. */
  private scheduleCheck(): void {
    if (this.timer) return;
    const dueAtMs = this.clock.now() + CHECK_INTERVAL_MS;
    this.timer = this.clock.setTimer(() => this.checkLiveness(dueAtMs), CHECK_INTERVAL_MS, true);
  }

  private checkLiveness(dueAtMs: number): void {
    this.timer = undefined;
    const [oldest] = this.pending;
    if (!oldest) return;
    const nowMs = this.clock.now();
    const silentMs = dueAtMs - Math.max(this.respondedAtMs, oldest.sentAtMs);
    const limitMs = this.hasOthers && this.hasResponded ? FAILOVER_TIMEOUT_MS : STALL_TIMEOUT_MS;
    // whoever stood still has not read what was said meanwhile, so that time does not count
    if (nowMs - dueAtMs > LATE_MS) this.respondedAtMs = nowMs - Math.max(0, silentMs);
    else if (silentMs >= limitMs && this.isProbed) return this.close('the server is not responding');
    for (const call of this.pending)
      if (nowMs - call.sentAtMs > CALL_TIMEOUT_MS) {
        this.onInterruption();
        call.fail(new EtcdFailure(`no response within ${CALL_TIMEOUT_MS} ms`, false, true));
      } else if (this.termTracker.predatesLeader(call.sentAtMs, dueAtMs))
        call.fail(new EtcdFailure('the leader changed during the request', false, false));
    if (silentMs < limitMs / 3) this.isProbed = false;
    else if (!this.isProbed) this.probe(oldest.metadata.clone());
    this.scheduleCheck();
  }

  /**
   * A member answers this by itself, even if it is slow to write or partitioned. A rejection also proves that
   * it is responsive, but lacks the Raft term; newer releases need the auth token for that.
   */
  private probe(metadata: Metadata): void {
    this.isProbed = true;
    metadata.remove('hasleader');
    this.send('Maintenance/Status', {}, metadata).then(
      () => void (this.isProbed = false),
      () => undefined,
    );
  }
}
