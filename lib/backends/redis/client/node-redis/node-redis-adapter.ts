/** Adapts a user-supplied node-redis connection to the ioredis interface. */
import type { Clock } from '../../../../common/time/clock.js';
import type { KnownOptions } from '../redis-client.js';
import { knownOptionsOf, type DuplicateOptions } from './duplicate-options.js';
import type { NodeRedisSingle } from './node-redis-client.js';
import { NodeRedisConnection, SocketState } from './node-redis-connection.js';
import { OwnedConnection, type Original } from './owned-connection.js';

/** Observes the client, which reconnects by its own settings. Duplicates belong to this library. */
export class NodeRedisAdapter extends NodeRedisConnection {
  private isSocketConnected = false;
  private hasEnded = false;
  protected wasOpen = false;

  private readonly onConnect = (): void => {
    this.isSocketConnected = true;
  };
  private readonly onReady = (): void => {
    this.wasOpen = true;
    this.hasEnded = false;
    this.stream = new SocketState(this.client);
    this.emit('ready');
  };
  private readonly onError = (error: Error): void => {
    this.emitError(error);
    if (!this.client?.isReady) this.onDisconnect();
  };
  private readonly onEnd = (): void => {
    this.hasEnded = true;
    this.onDisconnect();
    this.emit('end');
  };

  constructor(
    client: NodeRedisSingle | undefined,
    protected readonly clock: Clock,
    options: KnownOptions = knownOptionsOf(client?.options),
  ) {
    super(options);
    if (client) this.attach(client);
  }

  get status(): string {
    const { client } = this;
    if (!client) return 'connecting';
    if (client.isOpen) return client.isReady ? 'ready' : this.isSocketConnected ? 'connect' : 'connecting';
    // A closing client stays ready until its last replies arrive.
    if (this.hasEnded || client.isReady) return 'end';
    return this.wasOpen ? 'its reconnectStrategy stopped reconnecting' : 'wait';
  }

  async connect(): Promise<void> {
    const { client } = this;
    if (!client) throw new Error('there is no server to connect to');
    await new Promise<void>((resolve, reject) => {
      const onClose = (): void => reject(new Error('the connection was closed'));
      this.once('close', onClose);
      // The client keeps reconnecting after the first failure.
      client.connect().then(() => {
        this.off('close', onClose);
        resolve();
      }, reject);
    });
  }

  /** A user-supplied client stays open. */
  disconnect(): void {}

  /** Removes the adapter's listeners from the client. */
  detach(): void {
    const { client } = this;
    if (!client) return;
    client.off('connect', this.onConnect);
    client.off('ready', this.onReady);
    client.off('error', this.onError);
    client.off('end', this.onEnd);
  }

  duplicate(settings: DuplicateOptions = {}, primary?: Original['primary']): OwnedConnection {
    const { client, clock } = this;
    if (!client) throw new Error('there is no server to connect to');
    return new OwnedConnection({ template: client, options: client.options ?? {}, clock, primary }, settings);
  }

  protected attach(client: NodeRedisSingle): void {
    if (client !== this.client) this.stream = new SocketState(client);
    this.client = client;
    this.wasOpen = client.isOpen;
    client.on('connect', this.onConnect);
    client.on('ready', this.onReady);
    client.on('error', this.onError);
    client.on('end', this.onEnd);
  }

  private onDisconnect(): void {
    this.isSocketConnected = false;
    this.stream.close();
    this.emit('close');
  }
}
