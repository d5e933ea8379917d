/** One test that fails is not to make all others of its file wait for their time limits. */
import { addEventHandler } from 'jest-circus';
import { frozen } from './processes/frozen.js';

/** For a hook that has failed before. */
const HOOK_LIMIT_MS = 15_000;

// not in afterEach: those of the file come first, and need the servers
addEventHandler(async (event) => {
  if (event.name === 'hook_failure') event.hook.timeout = HOOK_LIMIT_MS;
  if (event.name === 'test_fn_failure') for (const server of frozen) await server.thaw();
});
