import { asError } from '../../../common/errors/errors.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { ClientCopy } from './client-copy.js';
import type { RedisClient } from './redis-client.js';

interface SuccessorHost<Connection> {
  createCopy(): ClientCopy;
  isNeeded(): boolean;
  address(): string;
  open(copy: RedisClient): Promise<Connection>;
}

/** The connection that takes over once the application has closed its client at shutdown. */
export class ClientSuccessor<Connection> {
  private copy: ClientCopy | undefined;
  private opening: Promise<Connection> | undefined;

  constructor(private readonly host: SuccessorHost<Connection>) {}

  /** Opens it on first use. Undefined while it is not needed. */
  get(): Promise<Connection> | undefined {
    if (this.opening || !this.host.isNeeded()) return this.opening;
    return (this.opening = this.open().catch(async (cause: unknown) => {
      await this.close();
      // The next request tries again.
      this.opening = this.copy = undefined;
      const message = `The application has closed its client, and a new connection to Redis at ${this.host.address()} failed: ${asError(cause).message}`;
      throw new BackendError(message, 'denied', { cause, code: 'BACKEND_UNREACHABLE' });
    }));
  }

  async close(): Promise<void> {
    await this.copy?.close();
  }

  private async open(): Promise<Connection> {
    this.copy = this.host.createCopy();
    return this.host.open(this.copy.client);
  }
}
