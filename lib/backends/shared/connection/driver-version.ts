// Messages for outdated drivers. Callers detect versions by capability, because a bundle has no package.json.
import { BackendError } from '../../../spi/backend-error.js';

/** The error for a driver that cannot work. */
export function unusableDriver(name: string, minimum: string): BackendError {
  return new BackendError(
    `The installed ${name} is too old: version ${minimum} or newer is required. Upgrade it with \`npm install ${name}@latest\`.`,
    'denied',
  );
}

/** The warning for a driver that works but is older than the tested versions. */
export function untestedDriver(name: string, minimum: string): string {
  return `The installed ${name} is older than version ${minimum} and is not tested with these locks. Upgrade it with \`npm install ${name}@latest\`.`;
}
