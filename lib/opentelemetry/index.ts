/** The `nestjs-interlock/opentelemetry` entry point. */

export { instrumentLocks, type LockTelemetryOptions } from './instrument-locks.js';
export { LockTelemetryModule } from './lock-telemetry.module.js';
