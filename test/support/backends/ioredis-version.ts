import { Redis } from 'ioredis';

/** ioredis 6 uses RESP3, which carries messages and replies on one connection. */
export function messagesShareAConnection(): boolean {
  const { options } = new Redis({ lazyConnect: true });
  return 'protocol' in options && options.protocol === 3;
}
