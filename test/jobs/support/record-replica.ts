import { spawnNode, TestProcess } from '../../support/processes/test-process.js';
import type { CompiledLibrary } from '../../support/processes/compiled-library.js';
import type { RecordLine } from './record-child.js';
import { until } from '../../support/until.js';

/** The instance's entry point, for `CompiledLibrary`. */
export const RECORD_CHILD = 'test/jobs/support/record-child';
const START_LIMIT_MS = 120_000;

/** A child process with recorded jobs, and the runs that it has reported. */
export class RecordReplica extends TestProcess {
  readonly lines: RecordLine[] = [];

  /** @param library must include `RECORD_CHILD` */
  static spawn(library: CompiledLibrary, url: string, prefix: string): RecordReplica {
    const replica = new RecordReplica(spawnNode([library.pathOf(RECORD_CHILD), url, prefix]));
    replica.onLine((text) => void replica.lines.push(JSON.parse(text) as RecordLine));
    return replica;
  }

  async isReady(): Promise<void> {
    await until(() => this.lines.length > 0 || !this.alive, 'an instance is ready', START_LIMIT_MS);
    if (this.lines.length === 0) throw new Error('an instance has not come up');
  }

  /** The started runs of a job, by tick. */
  began(job: string): readonly string[] {
    return this.lines
      .filter((line) => line.what === 'began' && line.job === job)
      .map(({ tick = '' }) => tick);
  }
}
