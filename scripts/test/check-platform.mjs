/** Refuses to test on Windows. It runs before the install, so that nobody waits for one in vain, and imports no package. */
import { LINUX_ADVICE } from '../servers/programs.mjs';

if (process.platform === 'win32') {
  console.error(LINUX_ADVICE);
  process.exit(1);
}
