/** Serves the routes with one lock decorator, and sends their URL to the parent: `server-child.ts REDIS_URL DECORATOR`. */
import type { DecoratorName } from '../libraries/decorators.js';
import { serveRoutes } from '../tasks/routes.js';

process.on('disconnect', () => process.exit());
const { url } = await serveRoutes(process.argv[3] as DecoratorName);
process.send?.(url);
