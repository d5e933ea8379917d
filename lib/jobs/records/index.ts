/** The job records, loaded on demand when a process has jobs or reads their history. */
export { FailureReporter } from './failure-reporter.js';
export { JobRecords, recordOf } from './job-records.js';
export { RunRecorder as Recorder } from './run-recorder.js';
export { JobSupervisor as Watch } from './job-supervisor.js';
