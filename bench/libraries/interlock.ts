import { redis, redlock } from 'nestjs-interlock/redis';
import { PERMITS } from './library.js';
import { through } from './lock-service.js';

export const openInterlock = through((url) => redis(url));

export const openWithLocalHandoff = through((url) => redis(url), { localHandoff: '5ms' });

export const openRedlock = through((urls) => redlock({ nodes: urls.split(','), durable: true }));

export const openSemaphore = through((url) => redis(url), {}, { permits: PERMITS });
