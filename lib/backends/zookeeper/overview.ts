import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { Company } from '../shared/company.js';
import { getChildren } from './client/requests.js';
import { Code, isRefusal } from './client/zookeeper-failure.js';
import { fenceOf, type LockTree } from './lock-tree.js';
import { keyOfName, type LockNode } from './node-name.js';
import { holdersOf } from '../shared/standing.js';

/** Holders that were gone when they were to be read make room for others; it looks again so many times. */
const MOST_LOOKS = 10;

/** Looks at locks from outside, whoever has them. */
export class Overview {
  constructor(private readonly tree: LockTree) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    for (let looks = 1; ; looks++) {
      const line = await this.tree.line(key);
      const nodes = holdersOf(line);
      const holders = (await Promise.all(nodes.map((node) => this.holder(key, node)))).flatMap(
        (one) => one ?? [],
      );
      const [first] = line;
      if (!first) return null;
      if (holders.length < nodes.length && looks < MOST_LOOKS) continue;
      const { mode = first.mode, of } = Company.of(nodes);
      return { key, mode, of, holders, waiting: line.length - nodes.length };
    }
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void> {
    const names = await this.tree.session.call(getChildren(this.tree.folder)).catch((error: unknown) => {
      if (isRefusal(error, Code.noNode)) return [];
      throw error;
    });
    for (const name of names) {
      const key = keyOfName(name);
      if (key?.startsWith(prefix)) yield (await this.inspect(key)) ?? undefined;
    }
  }

  /** Removes what its process was to remove at its time, and did not live to: of so many keys, whichever they are. */
  async sweep(most: number): Promise<void> {
    const { session, folder } = this.tree;
    const names = await session.call(getChildren(folder));
    const first = Math.floor(Math.random() * Math.max(1, names.length - most + 1));
    for (const name of names.slice(first, first + most)) {
      const key = keyOfName(name);
      // the server keeps empty key nodes that are persistent or never had a child
      if (key !== undefined && !(await this.inspect(key))) await this.tree.removeKey(key);
    }
  }

  /** The owners whom the key was taken from. */
  async evict(key: string): Promise<string[]> {
    const nodes = holdersOf(await this.tree.line(key));
    const owners = nodes.map(async ({ name }) => {
      const [found, wasThere] = await Promise.all([this.tree.read(key, name), this.tree.remove(key, name)]);
      return wasThere ? (found?.data.owner ?? '') : undefined;
    });
    return (await Promise.all(owners)).filter((owner) => owner !== undefined);
  }

  /** Returns undefined if the queue must be read again. Deletes an expired node. */
  private async holder(key: string, { name, take, timed }: LockNode): Promise<HolderSnapshot | undefined> {
    const found = await this.tree.read(key, name);
    if (!found) return undefined;
    const { data } = found;
    const holder = { owner: data.owner, take, fence: fenceOf(found) };
    if (!timed) return { ...holder, expiresInMs: data.ttlMs };
    const leftMs = this.tree.leftMs(found);
    if (leftMs > 0) return { ...holder, expiresInMs: leftMs, ...(timed === 'lingering' && { state: timed }) };
    await this.tree.removeIfExpired(key, name, found);
    return undefined;
  }
}
