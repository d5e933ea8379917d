/**
 * The lock functions call no `pg_notify`, which would serialize their commits. They append a line `CHANNEL PAYLOAD` per
 * notification to their reply, and the caller sends those afterwards.
 */
import type { SqlNotification } from '../../spi/server-link.js';

/** An SQL expression for the line of one notification; empty for a receiver without a channel. */
export function notification(channel: string, payload: string): string {
  return `(CASE WHEN ${channel} = '' THEN '' ELSE chr(10) || ${channel} || ' ' || ${payload} END)`;
}

export function splitReply(text: string): { reply: string; notifications: SqlNotification[] } {
  const [reply = '', ...lines] = text.split('\n');
  const notifications = lines.map((line) => {
    const end = line.indexOf(' ');
    return { channel: line.slice(0, end), payload: line.slice(end + 1) };
  });
  return { reply, notifications };
}
