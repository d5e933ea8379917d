import type { Socket } from 'node:net';
import { freePort } from './ports.js';
import { TcpProxy } from './tcp-proxy.js';

/** Beyond this, the sender is paused, as by a full TCP window. */
const MAX_HELD_BYTES = 2 ** 20;
/** How long a server keeps a connection that is lost without a reset, as with TCP keep-alive. */
const KEEP_ALIVE_MS = 60_000;

/**
 * - `reset` resets the connections, and `refusal` also closes the port.
 * - `late-reset` resets the client's side. The server receives the requests in flight when the cut ends.
 * - `stall` holds both directions until the cut ends; `request-stall` and `reply-stall` hold one.
 * - `black-hole` loses the open connections for good. New ones stall, because a SYN is repeated until it arrives.
 * - `dead-end` also loses the new ones for good, as a load balancer does whose target has gone.
 */
export type CutKind =
  | 'reset'
  | 'refusal'
  | 'late-reset'
  | 'stall'
  | 'request-stall'
  | 'reply-stall'
  | 'black-hole'
  | 'dead-end';

export interface Cut {
  readonly kind: CutKind;
  /** Whether connections that are opened during the cut work. */
  readonly sparesNew: boolean;
}

/** A step in the traffic of one connection. The data of `request` and `reply` has not been forwarded yet. */
export type TrafficStep = 'opened' | 'request' | 'reply' | 'replied';

/**
 * Cuts the connections to a server of any kind. Unlike `FaultProxy`, it parses no protocol, and closes each side of a
 * connection separately, so that held data can arrive after its sender has left.
 */
export class OutageProxy extends TcpProxy {
  /** May begin a cut, which then applies to the data of that step. */
  onTraffic: ((step: TrafficStep, connection: object, request?: Buffer) => void) | undefined;
  /** Edits the server's bytes in place. */
  editReply: ((chunk: Buffer) => void) | undefined;
  private readonly links = new Set<Link>();
  private cut: Cut | undefined;
  private closing: Promise<void> | undefined;

  static async to(target: number): Promise<OutageProxy> {
    const proxy = new OutageProxy(target, true);
    // A refusal closes the port, and the system could reassign an ephemeral one meanwhile.
    proxy.port = await freePort();
    return proxy.listen();
  }

  beginCut(cut: Cut): void {
    this.cut = cut;
    for (const link of this.links) link.apply(cut.kind);
    if (cut.kind === 'refusal' && !cut.sparesNew) this.closing = this.stop();
  }

  /** Delivers the held data. Connections that were lost stay unresponsive. */
  async endCut(): Promise<void> {
    this.cut = undefined;
    for (const link of this.links) link.resume();
    await this.closing;
    await this.listen();
  }

  protected join(client: Socket, server: Socket): void {
    const link = new Link(client, server);
    this.links.add(link);
    client.on('data', (chunk: Buffer) => {
      link.requests.add(chunk);
      this.onTraffic?.('request', link, chunk);
      link.requests.flush();
    });
    server.on('data', (chunk: Buffer) => {
      this.editReply?.(chunk);
      link.replies.add(chunk);
      this.onTraffic?.('reply', link);
      link.replies.flush();
      this.onTraffic?.('replied', link);
    });
    for (const socket of [client, server]) {
      socket.on('close', () => client.destroyed && server.destroyed && this.links.delete(link));
    }
    if (!this.cut || this.cut.sparesNew) this.onTraffic?.('opened', link);
    else link.apply(KINDS_FOR_NEW_CONNECTIONS[this.cut.kind] ?? this.cut.kind);
  }
}

const KINDS_FOR_NEW_CONNECTIONS: Partial<Record<CutKind, CutKind>> = {
  'late-reset': 'reset',
  'black-hole': 'stall',
};

/** One connection through the proxy. */
class Link {
  readonly requests: Direction;
  readonly replies: Direction;
  private isLost = false;

  constructor(
    private readonly client: Socket,
    private readonly server: Socket,
  ) {
    this.requests = new Direction(client, server);
    this.replies = new Direction(server, client);
  }

  apply(kind: CutKind): void {
    if (this.isLost) return;
    if (kind !== 'reply-stall') this.requests.hold();
    if (kind !== 'request-stall') this.replies.hold();
    if (kind === 'reset' || kind === 'refusal' || kind === 'late-reset') this.resetClient();
    if (kind === 'reset' || kind === 'refusal') this.server.destroy();
    if (kind === 'black-hole' || kind === 'dead-end') this.lose();
  }

  resume(): void {
    if (this.isLost) return;
    this.requests.resume();
    this.replies.resume();
  }

  private resetClient(): void {
    // A socket that is shutting down cannot be reset.
    if (this.client.destroyed || this.client.writableEnded) this.client.destroy();
    else this.client.resetAndDestroy();
  }

  /** The client never learns of the loss, so its side is closed only after it has left. */
  private lose(): void {
    this.isLost = true;
    const close = (): void => {
      this.server.destroy();
      if (this.client.readableEnded) this.client.destroy();
      else this.client.once('end', () => this.client.destroy());
    };
    setTimeout(close, KEEP_ALIVE_MS).unref();
  }
}

/** One direction of a connection. The end of the stream is held like its data. */
class Direction {
  private readonly chunks: Buffer[] = [];
  private bytes = 0;
  private isHeld = false;
  private hasEnded = false;

  constructor(
    private readonly from: Socket,
    private readonly to: Socket,
  ) {
    const end = (): void => {
      this.hasEnded = true;
      this.flush();
    };
    from.on('end', end).on('close', end);
  }

  add(chunk: Buffer): void {
    this.chunks.push(chunk);
    this.bytes += chunk.length;
    if (this.bytes > MAX_HELD_BYTES) this.from.pause();
  }

  hold(): void {
    this.isHeld = true;
  }

  resume(): void {
    this.isHeld = false;
    this.flush();
  }

  flush(): void {
    if (this.isHeld) return;
    for (const chunk of this.chunks.splice(0)) if (this.to.writable) this.to.write(chunk);
    if (this.bytes > MAX_HELD_BYTES) this.from.resume();
    this.bytes = 0;
    if (this.hasEnded && this.to.writable) this.to.end();
  }
}
