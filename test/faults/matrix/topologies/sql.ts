import { setTimeout as sleep } from 'node:timers/promises';
import type { Letter } from '../fault-table.js';
import type { Network } from '../network.js';
import { SqlNetwork } from '../networks/sql.js';
import type { Denial, Servers, Topology } from '../topology.js';

/** The actors' unprivileged database user. */
export const USER = 'app';
/** Matches the errors for a connection that was just lost. */
export const DISCONNECTED = 'cannot be reached|not respond|outcome is unknown|ECONN|terminated|closed';

/** The operations common to PostgreSQL and MariaDB servers. */
export interface DatabaseServer {
  readonly port: number;
  readonly alive: boolean;
  readonly processIds: readonly number[];
  freeze(): Promise<void>;
  thaw(): Promise<void>;
  kill(): Promise<void>;
  restart(): Promise<void>;
  terminate(): Promise<number>;
  wipe(): Promise<void>;
  backUp(): Promise<() => Promise<void>>;
  stop(): Promise<void>;
}

/** The time for clients to notice terminated connections. */
const SETTLE_MS = 100;

export type Undo = () => Promise<unknown>;

/** One database server, into which faults are injected through `Admin` connections. */
export abstract class SqlTopology<Admin extends { end(): Promise<void> }> implements Topology, Servers {
  abstract readonly letter: Letter;
  abstract readonly kind: string;
  abstract readonly connections: number;
  abstract readonly isPolled: boolean;
  abstract readonly idleTimers: number;
  readonly isOneProcess = false;
  readonly hasSchema = true;
  readonly servers = this;
  protected readonly networks: SqlNetwork[] = [];

  protected constructor(private readonly server: DatabaseServer) {}

  abstract readonly denials: readonly Denial[];
  abstract erase(): Promise<void>;
  abstract leftovers(stem: string): Promise<string[]>;
  protected abstract makeNetwork(): Promise<SqlNetwork>;
  /** Deletes the row of one lock. */
  protected abstract forget(key: string): Promise<void>;
  /** Blocks statements on the key until the admin connection closes. */
  protected abstract lockUp(admin: Admin, key: string, nth: number): Promise<unknown>;
  protected abstract connect(): Promise<Admin>;

  async network(): Promise<Network> {
    const network = await this.makeNetwork();
    this.networks.push(network);
    return network;
  }

  pids(): readonly number[] {
    return this.server.processIds;
  }

  freeze(): Promise<void> {
    return this.server.freeze();
  }

  thaw(): Promise<void> {
    return this.server.thaw();
  }

  async crash(_key: string, downMs: number): Promise<void> {
    await this.server.kill();
    await sleep(downMs);
    await this.server.restart();
  }

  wipe(key: string, nth: number): Promise<void> {
    return nth % 2 === 0 ? this.server.wipe() : this.forget(key);
  }

  backUp(): Promise<() => Promise<void>> {
    return this.server.backUp();
  }

  async disconnectAll(): Promise<void> {
    await this.server.terminate();
  }

  async keepBusy(key: string, ms: number, nth: number): Promise<void> {
    const admin = await this.connect();
    try {
      await this.lockUp(admin, key, nth);
      await sleep(ms);
    } finally {
      await admin.end();
    }
  }

  async requests(): Promise<number> {
    return this.networks.reduce((sum, { requests }) => sum + requests, 0);
  }

  async heal(): Promise<void> {
    if (!this.server.alive) await this.server.restart();
    await this.server.thaw();
  }

  stop(): Promise<void> {
    return this.server.stop();
  }

  protected denial(name: string, error: RegExp, deny: (admin: Admin) => Promise<Undo>): Denial {
    let undo: Undo | undefined;
    let admin: Admin | undefined;
    return {
      name,
      error,
      begin: async () => {
        admin = await this.connect();
        undo = await deny(admin);
        await sleep(SETTLE_MS);
      },
      end: async () => {
        await undo?.();
        await admin?.end();
      },
    };
  }
}
