import type { KeySight, LockBackend, LockSnapshot } from '../spi/lock-backend.js';
import { quote } from '../common/errors.js';
import { locksMeantBy } from '../common/key.js';
import type { BackendLife } from './backend-life.js';
import { serializable } from '../common/serializable.js';

/** The locks as the server has them, whoever holds them: to be looked at, and to be freed by force. */
export class ServerLocks {
  /** @param evicted told of each key that was, or may have been, taken from its holders */
  constructor(
    private readonly backend: LockBackend,
    private readonly life: BackendLife,
    private readonly prefix: string,
    private readonly evicted: (key: string) => void,
  ) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    for (const canonical of locksMeantBy(this.prefix, key)) {
      const snapshot = await this.life.ask(`inspect ${quote(key)}`, () => this.backend.inspect(canonical));
      if (snapshot) return publicSnapshot(snapshot, key);
    }
    return null;
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot, void, undefined> {
    await this.life.start();
    const ours = `${this.prefix}:`;
    const snapshots = relay(() => this.backend.list(ours + prefix));
    try {
      for (;;) {
        const step = await this.life.ask('list the locks', () => snapshots.next());
        if (step.done) return;
        if (step.value) yield publicSnapshot(step.value, step.value.key.slice(ours.length));
      }
    } finally {
      void snapshots.return().catch(() => undefined);
    }
  }

  /** The keys that begin with `prefix`, many in each step, which asks the server about once. */
  async *keys(prefix: string): AsyncGenerator<readonly KeySight[], void, undefined> {
    const { backend } = this;
    await this.life.start();
    const ours = `${this.prefix}:`;
    const pages = relay(() => backend.keys?.(ours + prefix) ?? sightsOf(backend.list(ours + prefix)));
    try {
      for (;;) {
        const step = await this.life.ask('list the locks', () => pages.next());
        if (step.done) return;
        yield step.value.map(({ key, isWaitedFor }) => ({ key: key.slice(ours.length), isWaitedFor }));
      }
    } finally {
      void pages.return().catch(() => undefined);
    }
  }

  /** Whether `inspectAll` is one command, once the locks have started. */
  get looksAtOnce(): boolean {
    const { backend } = this;
    const link = backend.link?.();
    return backend.inspectAll !== undefined && !(link?.kind === 'redis' && link.isDivided);
  }

  /** The states of keys as `keys` has them, in the same order. */
  async inspectAll(keys: readonly string[]): Promise<readonly (LockSnapshot | null)[]> {
    const { backend } = this;
    const names = keys.map((key) => `${this.prefix}:${key}`);
    const look = (): Promise<readonly (LockSnapshot | null)[]> =>
      backend.inspectAll?.(names) ?? Promise.all(names.map((name) => backend.inspect(name)));
    const snapshots = await this.life.ask('sample the locks', look);
    return keys.map((key, nth) => {
      const snapshot = snapshots[nth] ?? null;
      return snapshot && { ...snapshot, key };
    });
  }

  async forceRelease(key: string): Promise<boolean> {
    for (const canonical of locksMeantBy(this.prefix, key)) {
      try {
        if (await this.life.ask(`release ${quote(key)}`, () => this.backend.evict(canonical))) return true;
      } finally {
        // also when that is not known: it may have been done
        this.evicted(canonical);
      }
    }
    return false;
  }
}

async function* sightsOf(
  list: AsyncIterable<LockSnapshot | undefined>,
): AsyncGenerator<readonly KeySight[], void, undefined> {
  for await (const snapshot of list)
    yield snapshot ? [{ key: snapshot.key, isWaitedFor: snapshot.waiting > 0 }] : [];
}

/** Backends may be anybody's: whatever is wrong with their list is what a step of this one rejects with. */
async function* relay<T>(list: () => AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
  yield* list();
}

function publicSnapshot(snapshot: LockSnapshot, key: string): LockSnapshot {
  return { ...snapshot, key, holders: snapshot.holders.map((holder) => serializable({ ...holder })) };
}
