import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import { systemClock } from '../../../lib/common/clock.js';
import './count.js';

/** One of our client, with nothing around it. */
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
    { onReturn: () => undefined, onExpired: () => undefined },
  );
}

/** Resolves when something happens to a node; to be called in the same turn as the request that sets the watch. */
export function eventOf(session: Session, path: string): Promise<void> {
  return new Promise((resolve) => {
    session.watch(path, () => resolve());
  });
}
