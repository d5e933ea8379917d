import type { RedisServer } from './redis-server.js';

/** Disconnects the replicas and keeps them from resyncing. Other clients are unaffected. */
export async function stopReplication(primary: RedisServer): Promise<void> {
  await primary.call('ACL', 'SETUSER', 'default', '-psync', '-sync');
  await primary.call('CLIENT', 'KILL', 'TYPE', 'replica');
}
