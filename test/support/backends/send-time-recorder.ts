import { Socket } from 'node:net';
import type { Clock } from '../../../lib/common/time/clock.js';

/** The unique part of an owner: the nonce of its service and a sequence number. */
const OWNER = /~[0-9a-f]{24}-[0-9a-z]+/g;

/**
 * Records when requests are written to a socket. One backend call may send several: a claim that was piggybacked on a
 * release and refused is resent, long after the call began if the process was paused in between.
 */
export class SendTimeRecorder implements Disposable {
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

  /** @returns a function that stops watching and returns the send time of the owner's last request, or -Infinity */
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
