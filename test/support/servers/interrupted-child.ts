/** Starts and pauses two programs, so that they cannot react to a signal. Prints their pids, and keeps running. */
import { GuardedProcess } from '../processes/guarded-process.js';
import { RedisServer } from './redis-server.js';

const redis = await RedisServer.start();
const program = await GuardedProcess.start(redis.folder, 'sleep', ['600']);
redis.freeze();
await program.freeze();
console.log(JSON.stringify({ folder: redis.folder, processIds: [redis.processId, program.processId] }));
