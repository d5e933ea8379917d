import { Socket } from 'node:net';
import type { Clock } from '../../../lib/common/clock.js';

/** What makes an owner unique: the nonce of its service, and its number. */
const OWNER = /~[0-9a-f]{24}-[0-9a-z]+/g;

/**
 * When requests leave this process, as its sockets see it. One call of a backend may send several: a claim that went with
 * a release and was refused is sent anew, and whoever is frozen in between sends it long after the call began.
 */
export class Departures implements Disposable {
  private readonly watched = new Map<string, { callers: number; atMs: number }>();
  private readonly write = Socket.prototype.write;

  constructor(clock: Pick<Clock, 'now'>) {
    const { watched, write } = this;
    Socket.prototype.write = function (this: Socket, ...given: Parameters<typeof write>) {
      const [chunk] = given;
      if (watched.size > 0) {
        const text = typeof chunk === 'string' ? chunk : Buffer.from(chunk).toString('latin1');
        for (const [owner] of text.matchAll(OWNER)) {
          const watch = watched.get(owner);
          if (watch) watch.atMs = clock.now();
        }
      }
      return write.apply(this, given);
    } as typeof write;
  }

  /** @returns what ends it, and tells when the last request that named this owner left; -Infinity when none was seen */
  watch(owner: string): () => number {
    const name = owner.slice(owner.lastIndexOf('~'));
    const watch = this.watched.get(name) ?? { callers: 0, atMs: -Infinity };
    this.watched.set(name, watch);
    watch.callers++;
    return () => {
      if (--watch.callers === 0) this.watched.delete(name);
      return watch.atMs;
    };
  }

  [Symbol.dispose](): void {
    Socket.prototype.write = this.write;
  }
}
