/** Lists the copies of this package that the process has loaded, such as its ES and CommonJS builds. */
import { LockConfigurationError } from './errors/errors.js';
import { VERSION } from './version.js';

const VERSIONS = Symbol.for('nestjs-interlock.versions');
/** Releases up to 0.13 do not add themselves to the list, but set this global when they load. */
const UNLISTED_COPY = Symbol.for('nestjs-interlock.commit.copies');

const shared = globalThis as { [VERSIONS]?: string[] };
const versions = (shared[VERSIONS] ??= []);

/** The position of this copy in the order of loading. */
export const COPY_NUMBER = versions.push(VERSION);

/**
 * The copies call each other's internals, which differ between versions.
 *
 * @throws LockConfigurationError if the process has loaded another version
 */
export function assertSingleVersion(): void {
  const other = UNLISTED_COPY in globalThis ? '0.13 or earlier' : versions.find((one) => one !== VERSION);
  if (other === undefined) return;
  throw new LockConfigurationError(
    `This process has loaded two versions of nestjs-interlock, ${VERSION} and ${other}, which cannot work together. Find them with "npm ls nestjs-interlock", and give every package the same version.`,
  );
}
