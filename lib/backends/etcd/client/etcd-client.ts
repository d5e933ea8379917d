import type { ClientDuplexStream, Metadata } from '@grpc/grpc-js';
import type { Clock } from '../../../seam/clock.js';
import { EtcdFailure } from './etcd-failure.js';
import { loadSpeech, type Method, type Speech } from './grpc.js';
import { Member } from './member.js';
import type { Methods, TxnRequest, TxnResponse, WatchRequest, WatchResponse } from './messages.js';
import { Terms } from './terms.js';

export interface Login {
  readonly name: string;
  readonly password: string;
}

/** PEM-encoded certificates and key. */
export interface EtcdCertificates {
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
}

export interface Way {
  /** Each as `host:port`. */
  readonly addresses: readonly [string, ...string[]];
  readonly tls: EtcdCertificates | undefined;
  readonly login: Login | undefined;
  readonly clock: Clock;
}

/** Calls to one of several members: the same one, while it does its part. */
export class EtcdClient {
  private at: number;
  private metadata: Promise<Metadata> | undefined;

  private constructor(
    private readonly speech: Speech,
    readonly members: readonly Member[],
    private readonly login: Login | undefined,
  ) {
    // so replicas are spread over the members
    this.at = Math.floor(Math.random() * members.length);
  }

  static async open({ addresses, tls, login, clock }: Way): Promise<EtcdClient> {
    const speech = await loadSpeech();
    const { credentials } = speech.grpc;
    const pem = (text?: string | Buffer): Buffer | null => (text === undefined ? null : Buffer.from(text));
    const way = tls
      ? credentials.createSsl(pem(tls.ca), pem(tls.key), pem(tls.cert))
      : credentials.createInsecure();
    const terms = new Terms();
    return new EtcdClient(
      speech,
      addresses.map((address) => new Member(address, speech, way, clock, addresses.length > 1, terms)),
      login,
    );
  }

  /** The one that is asked now. */
  get member(): Member {
    return this.members[this.at % this.members.length]!;
  }

  txn(request: TxnRequest): Promise<TxnResponse> {
    return this.call('KV/Txn', request);
  }

  /**
   * One step. It is sent again only where nothing of it was carried out: because nobody was there, or the login had ended.
   *
   * @throws EtcdFailure
   */
  async call<M extends Method>(method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
    let isLoggedInAnew = false;
    for (let tries = 1; ; tries++) {
      const { member } = this;
      try {
        return await member.ask(method, request, await this.introduction());
      } catch (error) {
        const failure = EtcdFailure.of(error);
        if (failure.isOfMember) this.leave(member);
        const isStale = failure.isStaleLogin && !isLoggedInAnew && this.login !== undefined;
        if (isStale) {
          this.forgetLogin();
          isLoggedInAnew = true;
        }
        if (!isStale && !(failure.isDenied && failure.isOfMember && tries < this.members.length))
          throw failure;
      }
    }
  }

  /** Of one member, whichever is asked otherwise. */
  async callAt<M extends Method>(member: Member, method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
    return member.ask(method, request, await this.introduction());
  }

  /** It ends when the member has lost its leader. */
  async watch(): Promise<ClientDuplexStream<WatchRequest, WatchResponse>> {
    return this.member.stream('Watch/Watch', await this.introduction());
  }

  /** The next ones go to another member. */
  leave(member: Member): void {
    if (member === this.member) this.at++;
  }

  forgetLogin(): void {
    this.metadata = undefined;
  }

  close(): void {
    for (const member of this.members) member.close();
  }

  /** What goes with each call: that a member without a leader is to say so at once, and who we are. */
  private introduction(): Promise<Metadata> {
    if (!this.metadata) {
      const metadata = this.introduce();
      this.metadata = metadata;
      metadata.catch(() => {
        if (this.metadata === metadata) this.metadata = undefined;
      });
    }
    return this.metadata;
  }

  private async introduce(): Promise<Metadata> {
    const metadata = new this.speech.grpc.Metadata();
    metadata.set('hasleader', 'true');
    if (!this.login) return metadata;
    const { token } = await this.member.ask('Auth/Authenticate', this.login, metadata);
    const known = metadata.clone();
    known.set('token', token);
    return known;
  }
}
