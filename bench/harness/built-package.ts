import { run } from '../../scripts/run.mjs';

let building: Promise<unknown> | undefined;

/** Builds `dist` once, for the scenarios that would otherwise time the compiler. */
export function build(): Promise<unknown> {
  return (building ??= run('node', ['scripts/build/main.mjs']));
}
