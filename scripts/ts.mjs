/**
 * Lets Node run the TypeScript of this repository as it stands, samples and child processes of tests included:
 * `node --import ./scripts/ts.mjs sample/01-ticket-shop/main.ts`.
 */
import embedScripts from './build/embed-scripts.mjs';
import { registerHooks } from './register-hooks.mjs';

await embedScripts();
process.setSourceMapsEnabled(true);
registerHooks(new URL('ts-hooks.mjs', import.meta.url));
