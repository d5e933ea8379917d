import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { spawnNode, TestProcess } from '../../support/processes/test-process.js';
import { readLines, writeLine } from './json-lines.js';
import type { ResourceReply, ResourceRequest } from './resource-app.js';

type WithoutId<T> = T extends unknown ? Omit<T, 'id'> : never;

interface PendingRequest {
  resolve(reply: ResourceReply): void;
  reject(error: Error): void;
}

const GONE = 'The guarded resource is gone.';

/** A connection to the guarded resource. */
export class ResourceClient {
  private readonly open = new Map<number, PendingRequest>();
  private asked = 0;

  private constructor(private readonly socket: Socket) {
    readLines<ResourceReply>(socket, (reply) => {
      this.open.get(reply.id)?.resolve(reply);
      this.open.delete(reply.id);
    });
    socket.on('close', () => {
      for (const pending of this.open.values()) pending.reject(new Error(GONE));
      this.open.clear();
    });
  }

  static async to(port: number): Promise<ResourceClient> {
    const socket = createConnection(port, '127.0.0.1').setNoDelay(true);
    await once(socket, 'connect');
    return new ResourceClient(socket);
  }

  ask(request: WithoutId<ResourceRequest>): Promise<ResourceReply> {
    if (this.socket.destroyed) return Promise.reject(new Error(GONE));
    const id = ++this.asked;
    return new Promise((resolve, reject) => {
      this.open.set(id, { resolve, reject });
      writeLine(this.socket, { id, ...request });
    });
  }

  close(): void {
    this.socket.destroy();
  }
}

/** Controls the process of the guarded resource. */
export class Resource extends TestProcess {
  private constructor(
    child: ChildProcess,
    readonly port: number,
    readonly client: ResourceClient,
  ) {
    super(child);
  }

  static async start(): Promise<Resource> {
    const args = ['--import', './scripts/ts.mjs', join(import.meta.dirname, 'resource-app.ts')];
    const child = spawnNode(args);
    const [line] = (await once(createInterface(child.stdout), 'line')) as [string];
    const { port } = JSON.parse(line) as { port: number };
    return new Resource(child, port, await ResourceClient.to(port));
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    await this.stop();
  }
}
