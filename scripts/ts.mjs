/**
 * Lets Node run the TypeScript of this repository as it stands, samples and child processes of tests included:
 * `node --import ./scripts/ts.mjs sample/01-ticket-shop/main.ts`.
 */
import { registerHooks } from 'node:module';
import embedScripts from './build/embed-scripts.mjs';
import { load, resolve } from './ts-hooks.mjs';

await embedScripts();
process.setSourceMapsEnabled(true);
registerHooks({ load, resolve });
