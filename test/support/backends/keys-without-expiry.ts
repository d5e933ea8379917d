import type { Redis } from 'ioredis';

/** Lists the keys without an expiry. There must never be any. */
export async function keysWithoutExpiry(client: Redis): Promise<string[]> {
  const names = await client.keys('*');
  const left = await Promise.all(names.map((name) => client.pttl(name)));
  return names.filter((_name, at) => left[at] === -1).map((name) => `${name} (without an expiry)`);
}
