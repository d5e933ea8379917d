import { cp, mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { deflateSync } from 'node:zlib';
import { JuteWriter } from '../../../lib/backends/zookeeper/client/jute.js';
import type { ZookeeperServer } from './zookeeper-server.js';

const SNAPSHOT_MAGIC = 0x5a4b534e;
const OPEN_ACL = -1n;

/** The data directory of a standalone server. Each replacement restarts the server. */
export class ZookeeperData {
  private constructor(
    private readonly server: ZookeeperServer,
    private readonly path: string,
  ) {}

  static async of(server: ZookeeperServer): Promise<ZookeeperData> {
    const path = /^dataDir=(.+version-2)$/m.exec(await server.ask('conf'))?.[1];
    if (path === undefined) throw new Error('the server does not report its data directory');
    return new ZookeeperData(server, path);
  }

  get configFile(): string {
    return join(dirname(dirname(this.path)), 'zoo.cfg');
  }

  /** Returns the function that restores the backup. */
  async backUp(): Promise<() => Promise<void>> {
    const backup = `${this.path}.backup`;
    await rm(backup, { recursive: true, force: true });
    await cp(this.path, backup, { recursive: true });
    return () => this.replace(() => cp(backup, this.path, { recursive: true }));
  }

  wipe(): Promise<void> {
    return this.replace(async () => undefined);
  }

  /** Loads a snapshot in which each key has the given sequence counter. */
  seedCounters(counters: Readonly<Record<string, number>>): Promise<void> {
    const parents = ['', '/zookeeper', '/zookeeper/config', '/zookeeper/quota', '/interlock'];
    const nodes = [
      ...parents.map((path) => [path, 0] as const),
      ...Object.entries(counters).map(([key, counter]) => [`/interlock/${key}`, counter] as const),
    ];
    // header, no sessions, no ACLs
    const out = new JuteWriter().int(SNAPSHOT_MAGIC).int(2).long(-1n).int(0).int(0);
    for (const [path, counter] of nodes) {
      out.text(path).text('').long(OPEN_ACL);
      out.long(1n).long(1n).long(1n).long(1n).int(0).int(counter).int(0).long(0n).long(1n);
    }
    // a zlib stream ends with the Adler-32 checksum of its input
    const checksum = deflateSync(out.text('/').frame().subarray(4)).subarray(-4).readUInt32BE();
    const snapshot = out.long(BigInt(checksum)).text('/').frame().subarray(4);
    return this.replace(() => writeFile(join(this.path, 'snapshot.1'), snapshot));
  }

  private async replace(fill: () => Promise<void>): Promise<void> {
    await this.server.kill();
    await rm(this.path, { recursive: true });
    await mkdir(this.path);
    await fill();
    await this.server.restart();
  }
}
