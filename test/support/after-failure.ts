/** Keeps one failed test from making the rest of its file wait for their timeouts. */
import { addEventHandler } from 'jest-circus';
import { frozen } from './processes/frozen.js';

/** The timeout of a hook that has already failed once. */
const HOOK_LIMIT_MS = 15_000;

// Not in afterEach: the file's own hooks run first and need the servers.
addEventHandler(async (event) => {
  if (event.name === 'hook_failure') event.hook.timeout = HOOK_LIMIT_MS;
  if (event.name === 'test_fn_failure') for (const server of frozen) await server.thaw();
});
