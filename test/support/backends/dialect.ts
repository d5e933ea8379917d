import { isPush, RespFrames, wordsOf } from '../network/resp.js';
import { ProxyConnection, FaultProxy } from '../network/fault-proxy.js';

/** The documented differences between a Redis-compatible server and Redis. */
export interface Dialect {
  /** Returns the error for an unsupported command, or undefined. */
  readonly refusal?: (words: readonly string[]) => string | undefined;
  /** Rewrites the output of INFO. */
  readonly info?: (text: string) => string;
}

/** Starts a proxy that makes a real Redis respond like another server. */
export function emulate(dialect: Dialect, port: number): Promise<FaultProxy> {
  return FaultProxy.to(
    port,
    Math.random,
    class extends ProxyConnection {
      private readonly asked = new RespFrames();
      private readonly answered = new RespFrames();
      /** The transforms for pending replies, in request order. */
      private readonly changes: ((frame: Buffer) => Buffer)[] = [];

      protected onRequest(chunk: Buffer): void {
        for (const frame of this.asked.push(chunk)) {
          const words = wordsOf(frame);
          const [command = ''] = words.map((word) => word.toLowerCase());
          const refusal = dialect.refusal?.([command, ...words.slice(1)]);
          // Subscription commands are answered by push messages.
          if (!command.endsWith('subscribe')) {
            const { info } = dialect;
            this.changes.push((reply) => {
              if (refusal !== undefined) return Buffer.from(`-${refusal}\r\n`);
              return info && command === 'info' ? changed(reply, info) : reply;
            });
          }
          // PING replaces a refused command so that replies stay in order.
          this.requests.send(refusal === undefined ? frame : Buffer.from('*1\r\n$4\r\nPING\r\n'));
        }
      }

      protected onReply(chunk: Buffer): void {
        for (const frame of this.answered.push(chunk))
          this.replies.send(isPush(frame) ? frame : (this.changes.shift()?.(frame) ?? frame));
      }
    },
  );
}

/** Rewrites the string in a frame and updates its length header. */
function changed(frame: Buffer, change: (text: string) => string): Buffer {
  const body = frame.indexOf('\r\n') + 2;
  const text = Buffer.from(change(frame.toString('utf8', body, frame.length - 2)));
  return Buffer.concat([
    Buffer.from(`${String.fromCharCode(frame[0] ?? 0)}${text.length}\r\n`),
    text,
    Buffer.from('\r\n'),
  ]);
}
