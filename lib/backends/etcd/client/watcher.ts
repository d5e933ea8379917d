/** Multiplexes etcd watches over one reconnecting stream. */
import type { ClientDuplexStream } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../../common/time/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import type { EtcdClient } from './etcd-client.js';
import type { Member } from './member.js';
import type { Event, WatchRequest, WatchResponse } from './messages.js';

export interface WatchTarget {
  readonly key: string;
  readonly rangeEnd?: string;
  /** Reports only deletions. */
  readonly filters?: readonly 'NOPUT'[];
}

export interface WatchListener {
  /** All events after this revision follow. Called again after a reconnection, when events may have been missed. */
  onBegin(revision: bigint): void;
  onEvents(events: readonly Event[]): void;
  /** The stream broke. Later revisions may belong to a wiped or restored cluster. */
  onBreak(): void;
}

interface Watch {
  readonly target: WatchTarget;
  readonly listener: WatchListener;
}

/** The ID that etcd reports for a rejected watch. */
const REFUSED = '-1';

/**
 * Watches start at the current revision, so a listener that may have missed an event must read again. Starting in the
 * past would avoid that read, but etcd serves such watches only every 100 ms, and not at all after compaction.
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
    private readonly onReconnect: () => void,
  ) {}

  /** @returns a function that cancels the watch */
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
        // Both may fire; the first one counts.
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
      // etcd does not identify the rejected watch. The usual cause is an expired auth token.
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
