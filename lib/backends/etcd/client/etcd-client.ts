/** The etcd client: authentication, failover between members and rollback detection. */
import type { ClientDuplexStream, Metadata } from '@grpc/grpc-js';
import { Lazy } from '../../../common/async/lazy.js';
import type { Clock } from '../../../common/time/clock.js';
import { securityOf, type EtcdCertificates } from './channel-security.js';
import { EtcdFailure, isRejection, ServerError } from './etcd-failure.js';
import { loadGrpc, type Method, type GrpcDriver } from './grpc.js';
import { Member } from './member.js';
import type {
  AnyResponse,
  Methods,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from './messages.js';
import { RaftTermTracker } from './raft-term-tracker.js';

export interface Login {
  readonly name: string;
  readonly password: string;
}

export interface TransportOptions {
  /** Each as `host:port`. */
  readonly addresses: readonly [string, ...string[]];
  readonly tls: EtcdCertificates | undefined;
  readonly login: Login | undefined;
  readonly clock: Clock;
}

export interface ClusterListener {
  /** Called when the cluster may have been wiped or restored, so that cached state needs revalidation. */
  onInterruption(): void;
  /** Called when the revision has decreased, which proves a wipe or restore. */
  onRollback(from: number, to: number): void;
}

/** Sends all requests to one member until that member fails. */
export class EtcdClient {
  readonly members: readonly Member[];
  private readonly login: Login | undefined;
  private readonly termTracker = new RaftTermTracker();
  private memberIndex: number;
  private readonly metadata = new Lazy(() => this.createMetadata());
  private hasAuthenticated = false;
  /** The highest revision seen so far. */
  private revision = 0;

  private constructor(
    private readonly driver: GrpcDriver,
    { addresses, tls, login, clock }: TransportOptions,
    private readonly listener: ClusterListener | undefined,
  ) {
    this.login = login;
    this.members = addresses.map(
      (address) =>
        new Member(
          address,
          driver,
          securityOf(driver, address, tls),
          clock,
          addresses.length > 1,
          this.termTracker,
          () => this.interrupt(),
        ),
    );
    // Spreads application instances over the members.
    this.memberIndex = Math.floor(Math.random() * addresses.length);
  }

  static async open(transport: TransportOptions, listener?: ClusterListener): Promise<EtcdClient> {
    return new EtcdClient(await loadGrpc(), transport, listener);
  }

  /** The member that currently receives requests. */
  get member(): Member {
    return this.members[this.memberIndex % this.members.length]!;
  }

  txn(request: TxnRequest): Promise<TxnResponse> {
    return this.call('KV/Txn', request);
  }

  /**
   * Sends a request. Retries only if it was certainly not applied: the member was unavailable or the auth token
   * outdated.
   *
   * @throws EtcdFailure
   */
  async call<M extends Method>(method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
    const [revision, term] = [this.revision, this.termTracker.current];
    const response = await this.withLogin((metadata) => this.withFailover(method, request, metadata));
    if (method.startsWith('KV/')) this.detectRollback(response as AnyResponse, revision, term);
    return response;
  }

  /** Sends a request to a specific member, without failover. */
  callAt<M extends Method>(member: Member, method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
    return this.withLogin((metadata) => member.send(method, request, metadata));
  }

  /** Opens a watch stream, which ends if the member loses its leader. */
  async watch(): Promise<ClientDuplexStream<WatchRequest, WatchResponse>> {
    const metadata = await this.metadata.get();
    return this.member.stream('Watch/Watch', metadata);
  }

  /** Moves to the next member, unless that has already happened. */
  failOver(member: Member): void {
    if (member === this.member) this.memberIndex++;
  }

  forgetLogin(): void {
    this.metadata.reset();
  }

  close(): void {
    for (const member of this.members) member.close();
  }

  /** Repeats the request once if its auth token is outdated. */
  private async withLogin<T>(send: (metadata: Metadata) => Promise<T>): Promise<T> {
    const used = this.metadata.get();
    try {
      return await send(await used);
    } catch (error) {
      if (!this.login || !EtcdFailure.of(error).isStaleLogin) throw error;
      // Concurrent requests share one new login.
      if (this.metadata.current === used) this.forgetLogin();
      return send(await this.metadata.get());
    }
  }

  private async withFailover<M extends Method>(
    method: M,
    request: Methods[M][0],
    metadata: Metadata,
  ): Promise<Methods[M][1]> {
    for (let tries = 1; ; tries++) {
      const { member } = this;
      try {
        return await member.send(method, request, metadata);
      } catch (error) {
        const failure = EtcdFailure.of(error);
        if (failure.shouldFailOver) this.failOver(member);
        if (!failure.isDenied || !failure.shouldFailOver || tries >= this.members.length) throw failure;
      }
    }
  }

  /**
   * A linearizable response is never older than one that arrived before its request was sent, unless the
   * data was replaced. Behind a proxy that keeps the connection open, this may be the only sign.
   */
  private detectRollback({ header }: AnyResponse, revisionBefore: number, termBefore: number): void {
    if (!header?.revision) return;
    if (header.raftTerm && header.raftTerm < termBefore) this.termTracker.rewind(header.raftTerm);
    const revision = Number(header.revision);
    // Concurrent requests report one rollback once.
    const isRollback = revision < revisionBefore && revisionBefore <= this.revision;
    if (isRollback || revision > this.revision) this.revision = revision;
    if (!isRollback) return;
    this.interrupt();
    this.listener?.onRollback(revisionBefore, revision);
  }

  private interrupt(): void {
    // A simple token contains a Raft index. A restored server waits for that index instead of rejecting it.
    this.forgetLogin();
    this.listener?.onInterruption();
  }

  /** The metadata of every call: the auth token, and `hasleader`, which makes a leaderless member fail fast. */
  private async createMetadata(): Promise<Metadata> {
    const metadata = new this.driver.grpc.Metadata();
    metadata.set('hasleader', 'true');
    if (!this.login) return metadata;
    try {
      const { token } = await this.withFailover('Auth/Authenticate', this.login, metadata.clone());
      metadata.set('token', token);
      this.hasAuthenticated = true;
    } catch (error) {
      // At startup this is a configuration error. Later, the cluster was wiped or had authentication disabled.
      if (!this.hasAuthenticated || !isRejection(error, ServerError.noAuth)) throw error;
    }
    return metadata;
  }
}
