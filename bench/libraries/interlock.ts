import { redis } from 'nestjs-interlock/redis';
import { PERMITS } from './library.js';
import { through } from './lock-service.js';

export const openInterlock = through((url) => redis(url));

export const openWithTurns = through((url) => redis(url), { localHandoff: '5ms' });

export const openReplicated = through((url) => redis(url, { replicas: 1 }));

export const openSemaphore = through((url) => redis(url), {}, { permits: PERMITS });
