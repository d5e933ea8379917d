/** The lifecycle, error handling and admin operations that the etcd, ZooKeeper and MongoDB backends share. */
import { Lazy } from '../../common/async/lazy.js';
import { quote } from '../../common/errors/errors.js';
import { BackendError } from '../../spi/backend-error.js';
import type { BackendContext, LockSnapshot, HolderId } from '../../spi/lock-backend.js';
import { BackendUsers } from './backend-users.js';
import type { ConnectionDiagnostics } from './connection/connection-diagnostics.js';

export interface AdminOperations {
  inspect(key: string): Promise<LockSnapshot | null>;
  list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void>;
  /** Returns the evicted owners. */
  evict(key: string, only?: HolderId): Promise<string[]>;
}

/** The first service to start opens the runtime, and the last one to stop closes it. */
export abstract class ConnectedBackend<Runtime> {
  protected readonly users: BackendUsers;
  protected runtime: Runtime | undefined;
  private connection: Lazy<Runtime> | undefined;

  constructor(
    private readonly product: 'etcd' | 'ZooKeeper' | 'MongoDB',
    private readonly diagnostics: ConnectionDiagnostics,
  ) {
    this.users = new BackendUsers(product.toLowerCase());
  }

  async start(context: BackendContext): Promise<void> {
    this.users.add(context);
    // Not created in the constructor: `this` may be a wrapper that inherits from the backend and holds its runtime.
    this.connection ??= new Lazy(() => {
      const first = this.users.first!;
      return this.diagnostics.connect(first, () => this.connect(this.users.combinedContext(first)));
    });
    try {
      this.runtime = await this.connection.get();
    } catch (error) {
      this.users.remove();
      throw error;
    }
  }

  async stop(): Promise<void> {
    if (!this.users.remove()) return;
    const closing = this.runtime && this.disconnect(this.runtime);
    this.runtime = undefined;
    this.connection?.reset();
    await closing;
  }

  inspect(key: string): Promise<LockSnapshot | null> {
    return this.execute(`inspect ${quote(key)}`, async (runtime) => (await this.admin(runtime)).inspect(key));
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    const what = 'list the locks';
    const snapshots = (await this.execute(what, (runtime) => this.admin(runtime))).list(prefix);
    for (;;) {
      const { value, done } = await this.execute(what, () => snapshots.next());
      if (done) return;
      yield value;
    }
  }

  evict(key: string): Promise<boolean> {
    return this.runEviction(key);
  }

  evictHolder(key: string, holder: HolderId): Promise<boolean> {
    return this.runEviction(key, holder);
  }

  private async runEviction(key: string, only?: HolderId): Promise<boolean> {
    const what = `force-release ${quote(key)}`;
    const owners = await this.execute(what, async (runtime) => (await this.admin(runtime)).evict(key, only));
    for (const owner of owners) this.users.revalidate(owner);
    return owners.length > 0;
  }

  protected get running(): Runtime {
    if (this.runtime) return this.runtime;
    throw new BackendError(
      `The ${this.product} backend is not running: call start() before using it.`,
      'denied',
    );
  }

  protected async execute<T>(what: string, work: (runtime: Runtime) => Promise<T>): Promise<T> {
    const runtime = this.running;
    try {
      return await work(runtime);
    } catch (error) {
      throw this.errorOf(what, error);
    }
  }

  protected abstract connect(context: BackendContext): Promise<Runtime>;
  /** May still start operations before its first `await`. */
  protected abstract disconnect(runtime: Runtime): Promise<void>;
  protected abstract admin(runtime: Runtime): Promise<AdminOperations>;
  protected abstract errorOf(what: string, cause: unknown): BackendError;
}
