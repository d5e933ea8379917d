import { IS_SAMPLED } from '../support/variants.js';
import { CURRENT, type SharedServer } from './app-process.js';
import { NEWEST, RELEASES } from './releases.mjs';

/** The version that writes, and the one that reads. */
type Direction = readonly [from: string, to: string];

const VERSIONS = [...RELEASES.map(({ version }) => version), CURRENT];
/** 0.2 is the last release whose job records and stored jobs need readers of their own. */
const ALWAYS_SAMPLED = ['0.2', NEWEST.version];

function rankOf(version: string): number {
  if (!VERSIONS.includes(version)) throw new Error(`${version} is not in test/compat/releases.mjs.`);
  return VERSIONS.indexOf(version);
}

export function isAtLeast(version: string, oldest: string): boolean {
  return rankOf(version) >= rankOf(oldest);
}

/** The releases from `oldest` on. A sampled run has only that one, 0.2 and the newest. */
export function writersFrom(oldest: string): readonly string[] {
  return RELEASES.map(({ version }) => version)
    .filter((version) => isAtLeast(version, oldest))
    .filter((version) => !IS_SAMPLED || version === oldest || ALWAYS_SAMPLED.includes(version));
}

/**
 * An upgrade from each of those releases, and a rollback to the newest. A sampled run rolls back only on Redis and
 * PostgreSQL.
 */
export function directionsFrom(oldest: string, { kind }: SharedServer): readonly Direction[] {
  const upgrades = writersFrom(oldest).map((release): Direction => [release, CURRENT]);
  const hasRollback = !IS_SAMPLED || kind === 'redis' || kind === 'postgres';
  return hasRollback ? [...upgrades, [CURRENT, NEWEST.version]] : upgrades;
}

/** Whether the two versions must also run side by side, as in a rolling deployment. */
export function canRunTogether(from: string, to: string): boolean {
  return [from, to].includes(NEWEST.version);
}
