import { runInThisContext } from 'node:vm';

/** Jest gives each test file a copy of `process`, which never emits `unhandledRejection`. */
export const realProcess = runInThisContext('process') as NodeJS.Process;
