import { topologyOf } from './driver-internals.js';
import type {
  ClientHandle,
  DriverClient,
  ServerDescription,
  TopologyDescription,
  TopologyListener,
} from './driver.js';

const EVENT = 'topologyDescriptionChanged';

/** Follows the driver's view of the servers, and reports when the data may have changed under the holders. */
export class TopologyMonitor {
  /** Outlasts a failed `connect()`, after which the driver forgets its servers. */
  lastSeen: TopologyDescription | undefined;
  private followed: DriverClient;
  private isStopped = false;
  private onAllFailed: ((error: Error) => void) | undefined;

  /** @param onFailover called when a server accepts writes again: after an election, a restart or an outage */
  constructor(
    private readonly handle: ClientHandle,
    private readonly onFailover: () => void,
  ) {
    this.followed = handle.current();
    this.followed.on(EVENT, this.onChange);
    this.lastSeen = topologyOf(this.followed);
  }

  /** Returns the current client, and follows it if it has replaced the previous one. */
  client(isRequest?: boolean): DriverClient {
    const client = this.handle.current(isRequest);
    if (client === this.followed || this.isStopped) return client;
    this.followed.off(EVENT, this.onChange);
    this.followed = client;
    client.on(EVENT, this.onChange);
    this.notify();
    return client;
  }

  /** Rejects once every server has failed or was discarded. The driver would keep trying until its timeout. */
  rejectWhenAllFail(): Promise<never> {
    return new Promise((_, reject) => {
      this.onAllFailed = reject;
    });
  }

  stop(): void {
    this.isStopped = true;
    this.followed.off(EVENT, this.onChange);
  }

  /** Deferred, so that no request starts inside the driver's event or another request. */
  private notify(): void {
    void Promise.resolve().then(() => {
      if (!this.isStopped) this.onFailover();
    });
  }

  private readonly onChange: TopologyListener = ({ previousDescription: before, newDescription: after }) => {
    const servers = [...after.servers.values()];
    const isClosing = after.type === 'Unknown' && servers.length === 0;
    if (isClosing) return;
    this.lastSeen = after;
    // After a failed login `connect()` closes the client, and driver 5 crashes if it is closed twice at once.
    const wasReached = [...before.servers.values()].some(({ type }) => type !== 'Unknown');
    if (!wasReached && servers.every(({ error }) => error)) this.onAllFailed?.(new Error('no usable server'));
    if (
      servers.some(
        (server) => server.isWritable && epochOf(server) !== epochOf(before.servers.get(server.address)),
      )
    )
      this.notify();
  };
}

function epochOf(server: ServerDescription | undefined): string {
  return server?.isWritable
    ? `${server.electionId?.toString()}/${server.topologyVersion?.processId.toString()}`
    : '';
}
