/** True in `npm test` and CI, which run a sample of each cross product. `npm run test:all` runs every combination. */
export const IS_SAMPLED = Boolean(process.env['INTERLOCK_SAMPLE']);

/** All variants, or only the one at `index` in a sampled run. */
export function variants<T>(all: readonly T[], index = 0): readonly T[] {
  return IS_SAMPLED ? all.slice(index).slice(0, 1) : all;
}
