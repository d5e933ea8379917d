import { callers } from './callers.js';
import { contended } from './contended.js';
import { costs } from './cost.js';
import { decorator } from './decorator.js';
import { durable } from './durable.js';
import { fairness } from './fairness.js';
import { handOff } from './hand-off.js';
import { hotKeys } from './hot-key.js';
import { idle } from './idle.js';
import { oncePerKey } from './once-per-key.js';
import { routes } from './routes.js';
import type { Scenario } from './scenario.js';
import { sequential } from './sequential.js';
import { sharedKeys } from './shared-key.js';
import { start } from './start.js';
import { telemetry } from './telemetry.js';

/** Each is quoted by a page, or compared with the last release by `bench:against`. */
export const scenarios: readonly Scenario[] = [
  ...callers,
  ...routes,
  sequential,
  handOff,
  start,
  fairness,
  ...hotKeys,
  ...sharedKeys,
  decorator,
  telemetry,
  ...oncePerKey,
  ...durable,
  ...contended,
  ...costs,
  idle,
];
