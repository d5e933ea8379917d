import type { ClientDuplexStream } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../../common/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import type { EtcdClient } from './etcd-client.js';
import type { Member } from './member.js';
import type { Event, WatchRequest, WatchResponse } from './messages.js';

/** What is to be told of. */
export interface WatchTarget {
  readonly key: string;
  readonly rangeEnd?: string;
  /** Only when something goes. */
  readonly filters?: readonly 'NOPUT'[];
}

export interface WatchListener {
  /** It is told of all that comes after that revision; again when the connection broke, and something may be missing. */
  onBegin(revision: bigint): void;
  onEvents(events: readonly Event[]): void;
  /** The stream broke. Later revisions may belong to a wiped or restored cluster. */
  onBreak(): void;
}

interface Watch {
  readonly target: WatchTarget;
  readonly listener: WatchListener;
}

/** The server's word for a watch that it never began. */
const REFUSED = '-1';

/**
 * Tells of events, over one stream for all.
 *
 * A watch begins now, and whoever may have missed something by then has to look. One that begins in the past would need no such
 * look, but etcd serves those every 100 ms only, and not at all once the past is compacted.
 */
export class Watcher {
  private readonly watches = new Map<string, Watch>();
  private stream: ClientDuplexStream<WatchRequest, WatchResponse> | undefined;
  private opening: Promise<void> | undefined;
  private timer: Timer | undefined;
  private latest = 0;
  private breaks = 0;
  private isClosed = false;

  constructor(
    private readonly client: EtcdClient,
    private readonly clock: Clock,
    /** The stream is there again after it broke. */
    private readonly onReconnect: () => void,
  ) {}

  /** @returns what ends it */
  watch(target: WatchTarget, listener: WatchListener): () => void {
    const id = String(++this.latest);
    this.watches.set(id, { target, listener });
    if (this.stream) this.begin(id, target);
    else this.open();
    return () => {
      if (this.watches.delete(id)) this.stream?.write({ cancelRequest: { watchId: Number(id) } });
    };
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
    this.watches.clear();
    this.stream?.cancel();
  }

  private begin(id: string, target: WatchTarget): void {
    this.stream?.write({ createRequest: { ...target, watchId: Number(id) } });
  }

  private open(): void {
    if (this.opening || this.timer || this.isClosed) return;
    const { member } = this.client;
    this.opening = this.client.watch().then(
      (stream) => {
        this.opening = undefined;
        // Cancelling emits an error, which would end the process without a listener.
        if (this.isClosed) return stream.on('error', () => undefined).cancel();
        this.stream = stream;
        stream.on('data', (response: WatchResponse) => this.onResponse(response));
        // both may come, and the first one counts
        stream.on('error', () => this.onBreak(stream, member));
        stream.on('end', () => this.onBreak(stream, member));
        for (const [id, { target }] of this.watches) this.begin(id, target);
      },
      () => {
        this.opening = undefined;
        this.openLater();
      },
    );
  }

  private onResponse({ header, watchId, created, canceled, events }: WatchResponse): void {
    const watch = this.watches.get(watchId);
    if (canceled && (watch || watchId === REFUSED)) {
      // it does not say which one; and a login that has ended is the usual reason
      this.client.forgetLogin();
      return this.stream?.cancel();
    }
    if (this.breaks > 0) {
      this.breaks = 0;
      this.onReconnect();
    }
    if (!watch) return;
    if (created) watch.listener.onBegin(BigInt(header.revision));
    if (events.length > 0) watch.listener.onEvents(events);
  }

  private onBreak(stream: ClientDuplexStream<WatchRequest, WatchResponse>, member: Member): void {
    if (this.stream !== stream) return;
    this.stream = undefined;
    for (const { listener } of this.watches.values()) listener.onBreak();
    this.client.failOver(member);
    this.openLater();
  }

  private openLater(): void {
    if (this.isClosed || this.timer) return;
    const delayMs = this.breaks++ === 0 ? 0 : reconnectDelayMs(this.breaks);
    this.timer = this.clock.setTimer(
      () => {
        this.timer = undefined;
        if (this.watches.size > 0) this.open();
      },
      delayMs,
      true,
    );
  }
}
