/** The job records, loaded on demand when a process has jobs or reads their history. */
export { FailureReporter } from './failure-reporter.js';
export { recordOf } from './job-views.js';
export { RunRecorder } from './run-recorder.js';
export { JobSupervisor } from './supervision/job-supervisor.js';
