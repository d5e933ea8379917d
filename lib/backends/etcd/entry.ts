import type { Claim, LockMode } from '../../spi/lock-backend.js';
import { Memo } from '../../common/collections/memo.js';
import type { Share } from '../shared/holder-group.js';
import type { Compare, KeyValue } from './client/messages.js';

/**
 * The stored format of a holder or waiter: the etcd key `interlock/<key>/<name>` with a value such as
 * `{"owner":"…","mode":"exclusive","ttlMs":30000}`. Slashes in lock keys become `%2F`. Entries are ordered by creation
 * revision.
 *
 * A foreign key with a lease, as `etcdctl lock` writes, counts as exclusive. Keys without a lease are ignored.
 */
export interface Entry {
  readonly name: string;
  readonly owner: string;
  readonly mode: LockMode;
  readonly take: number;
  readonly of: number;
  readonly ttlMs: number;
  /**
   * Undefined in a shared lease, which ends with the process. Otherwise the entry has a dedicated lease: `lasting` is
   * still held, and `lingering` is released but keeps the key busy.
   */
  readonly timed: Timed | undefined;
  readonly created: bigint;
  /** The revision of the latest change. */
  readonly modified: string;
  readonly lease: string;
}

export type Timed = 'lasting' | 'lingering';

const MODES: readonly unknown[] = ['exclusive', 'shared', 'permits'] satisfies LockMode[];

/** Maps lock keys to etcd keys under one folder. */
export class EntryNames {
  private readonly queues = new Memo((key) => {
    const path = `${this.folder}/${escaped(key)}`;
    return { key: `${path}/`, rangeEnd: `${path}0` };
  });

  constructor(readonly folder: string) {}

  of(key: string, name: string): string {
    return this.rangeOf(key).key + name;
  }

  /** The range of all entries of a key. */
  rangeOf(key: string): { readonly key: string; readonly rangeEnd: string } {
    return this.queues.of(key);
  }

  /** The range of all lock keys with this prefix. */
  startingWith(prefix: string): { readonly key: string; readonly rangeEnd: string } {
    const key = `${this.folder}/${escaped(prefix)}`;
    return { key, rangeEnd: `${key}\u007f` };
  }

  /** Undefined if the name is no entry. Every lock key has a colon after its prefix. */
  keyOf(name: string): string | undefined {
    const [key = ''] = name.slice(this.folder.length + 1).split('/', 1);
    return key.includes(':') ? unescaped(key) : undefined;
  }
}

/** Returns the entries in FIFO order. */
export function queueOf(kvs: readonly KeyValue[]): Entry[] {
  const entries = kvs.filter(({ lease }) => lease !== '0').map(entryOf);
  return entries.sort((a, b) => (a.created < b.created ? -1 : 1));
}

export function entryOf({ key, value, createRevision, modRevision, lease }: KeyValue): Entry {
  const fields = parseValue(value);
  const { owner = unescaped(key.slice(key.lastIndexOf('/') + 1)), mode, take, of, ttlMs, timed } = fields;
  const created = BigInt(createRevision);
  return { name: key, owner, created, modified: modRevision, lease, mode, take, of, ttlMs, timed };
}

/** The condition that the entry has not been deleted, moved or recreated. */
export function unchanged({ name, modified }: Entry): Compare {
  return { key: name, target: 'MOD', modRevision: modified };
}

/** The owner defaults to the entry's name. */
type EntryValue = Pick<Entry, 'mode' | 'take' | 'of' | 'ttlMs' | 'timed'> & {
  readonly owner?: string | undefined;
};

/** Assumed for another client's entry, which lasts as long as its lease. */
const FOREIGN: EntryValue = { mode: 'exclusive', take: 1, of: 1, ttlMs: Infinity, timed: 'lasting' };

function parseValue(value: string): EntryValue {
  try {
    const {
      owner,
      mode,
      take = 1,
      of = mode === 'shared' ? 0 : 1,
      ttlMs,
      timed,
    } = JSON.parse(value) as Partial<EntryValue>;
    if (!MODES.includes(mode) || ![take, of, ttlMs].every(Number.isFinite)) return FOREIGN;
    return {
      owner: typeof owner === 'string' ? owner : undefined,
      mode: mode!,
      take,
      of,
      ttlMs: ttlMs!,
      timed,
    };
  } catch {
    return FOREIGN;
  }
}

export function valueOf(
  { owner, mode, take, of }: Share & Pick<Claim, 'owner'>,
  ttlMs: number,
  timed?: Timed,
): string {
  return JSON.stringify(
    mode === 'permits' ? { owner, mode, take, of, ttlMs, timed } : { owner, mode, ttlMs, timed },
  );
}

function escaped(text: string): string {
  return text.replaceAll('/', '%2F');
}

function unescaped(text: string): string {
  return text.replaceAll('%2F', '/');
}
