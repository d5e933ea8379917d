import {
  serversOf,
  type ClientHandle,
  type DriverClient,
  type ServerDescription,
  type ServerListener,
} from './driver.js';

/** Follows the driver's view of the servers, and reports when the data may have changed under the holders. */
export class TopologyMonitor {
  /** Called when a server accepts writes again: after an election, a restart or an outage. */
  onFailover: (() => void) | undefined;
  private readonly lastSeen = new Map<string, ServerDescription>();
  private followed: DriverClient;
  private isStopped = false;
  private checkFailure: (() => void) | undefined;

  constructor(private readonly handle: ClientHandle) {
    this.followed = handle.current();
    this.followed.on('serverDescriptionChanged', this.onChange);
  }

  /** Includes the servers that the driver has discarded, such as those of another replica set. */
  get seen(): ServerDescription[] {
    return [
      ...this.lastSeen.values(),
      ...serversOf(this.followed).filter(({ address }) => !this.lastSeen.has(address)),
    ];
  }

  /** Returns the current client, and follows it if Mongoose has replaced the previous one. */
  client(): DriverClient {
    const client = this.handle.current();
    if (client === this.followed || this.isStopped) return client;
    this.followed.off('serverDescriptionChanged', this.onChange);
    this.followed = client;
    client.on('serverDescriptionChanged', this.onChange);
    this.notify();
    return client;
  }

  /** Rejects once every server has failed or was discarded. The driver would keep trying until its timeout. */
  rejectWhenAllFail(): Promise<never> {
    return new Promise((_, reject) => {
      this.checkFailure = () => {
        if (serversOf(this.followed).every(({ error }) => error)) reject(new Error('no usable server'));
      };
    });
  }

  stop(): void {
    this.isStopped = true;
    this.onFailover = undefined;
    this.followed.off('serverDescriptionChanged', this.onChange);
  }

  /** Deferred, because the driver emits events before it has finished updating its topology. */
  private notify(): void {
    void Promise.resolve().then(() => this.onFailover?.());
  }

  private readonly onChange: ServerListener = ({ previousDescription: before, newDescription: after }) => {
    this.lastSeen.set(after.address, after);
    void Promise.resolve().then(this.checkFailure);
    if (after.isWritable && (!before.isWritable || epochOf(before) !== epochOf(after))) this.notify();
  };
}

function epochOf({ electionId, topologyVersion }: ServerDescription): string {
  return `${electionId?.toString()}/${topologyVersion?.processId.toString()}`;
}
