/**
 * OpenTelemetry metrics and traces.
 *
 * @packageDocumentation
 */

export { instrumentLocks, type LockTelemetryOptions } from './instrument-locks.js';
export { LockTelemetryModule } from './lock-telemetry.module.js';
