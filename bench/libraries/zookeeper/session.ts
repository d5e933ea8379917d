import { systemClock } from 'nestjs-interlock';
import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import './count.js';

/** Opens a bare session with this library's client. */
export function openSession(url: string, timeoutMs: number): Promise<Session> {
  const [, host = '', port] = /^(.*):(\d+)$/.exec(url) ?? [];
  return Session.begin(
    {
      hosts: [{ host, port: Number(port) }],
      timeoutMs,
      clock: systemClock,
      tls: undefined,
      login: undefined,
    },
    { onResumed: () => undefined, onExpired: () => undefined },
  );
}

/** Resolves at the node's next event. Call in the same tick as the request that sets the watch. */
export function eventOf(session: Session, path: string): Promise<void> {
  return new Promise((resolve) => {
    session.watch(path, () => resolve());
  });
}
