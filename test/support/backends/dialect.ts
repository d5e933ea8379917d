import { isPush, RespFrames, wordsOf } from '../network/resp.js';
import { Line, Wire } from '../network/wire.js';

/** How a server differs from Redis, as its documentation tells. */
export interface Dialect {
  /** The error by which it refuses a command; undefined when it carries it out. */
  readonly refusal?: (words: readonly string[]) => string | undefined;
  /** What it says of itself, in place of what Redis says. */
  readonly info?: (text: string) => string;
}

/** A real Redis, behind a wire that makes it answer like another server. */
export function speaking(dialect: Dialect, port: number): Promise<Wire> {
  return Wire.to(
    port,
    Math.random,
    class extends Line {
      private readonly asked = new RespFrames();
      private readonly answered = new RespFrames();
      /** What becomes of the replies that are still to come, in their order. */
      private readonly changes: ((frame: Buffer) => Buffer)[] = [];

      protected onRequest(chunk: Buffer): void {
        for (const frame of this.asked.push(chunk)) {
          const words = wordsOf(frame);
          const [command = ''] = words.map((word) => word.toLowerCase());
          const refusal = dialect.refusal?.([command, ...words.slice(1)]);
          // it is answered by messages
          if (!command.endsWith('subscribe')) {
            const { info } = dialect;
            this.changes.push((reply) => {
              if (refusal !== undefined) return Buffer.from(`-${refusal}\r\n`);
              return info && command === 'info' ? changed(reply, info) : reply;
            });
          }
          // so that each request has a reply, and replies stay in order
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

/** Another text in the same frame, whose header tells its length. */
function changed(frame: Buffer, change: (text: string) => string): Buffer {
  const body = frame.indexOf('\r\n') + 2;
  const text = Buffer.from(change(frame.toString('utf8', body, frame.length - 2)));
  return Buffer.concat([
    Buffer.from(`${String.fromCharCode(frame[0] ?? 0)}${text.length}\r\n`),
    text,
    Buffer.from('\r\n'),
  ]);
}
