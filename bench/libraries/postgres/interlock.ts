import { postgres } from 'nestjs-interlock/postgres';
import { PERMITS } from '../library.js';
import { through } from '../lock-service.js';
import './count.js';

export const openInterlock = through((url) => postgres(url, { schema: 'public' }));

/** Three pooled connections, and one for notifications. */
export const openSmallPool = through((url) => postgres(url, { schema: 'public', max: 3 }));

export const openReadLock = through((url) => postgres(url, { schema: 'public' }), {}, { mode: 'shared' });

export const openSemaphore = through((url) => postgres(url, { schema: 'public' }), {}, { permits: PERMITS });
