/** What is only loaded where jobs are recorded, or somebody asks for their records. */
export { FailureReporter } from './failure-reporter.js';
export { JobRecords, recordOf } from './job-records.js';
export { Recorder } from './recorder.js';
export { Watch } from './watch.js';
