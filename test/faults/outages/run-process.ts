import { once } from 'node:events';
import { join } from 'node:path';
import { spawnNode, TestProcess } from '../../support/processes/test-process.js';
import type { RunPlan } from './plan.js';
import type { Summary } from './report.js';

/** A run in a process of its own, so that an uncaught error or a blocked event loop affects no other run. */
export class RunProcess extends TestProcess {
  /** Undefined if the process was stopped or has crashed. */
  readonly summary: Promise<Summary | undefined>;

  constructor(plan: RunPlan, print: (line: string) => void) {
    super(
      spawnNode([
        '--import',
        './scripts/ts.mjs',
        join(import.meta.dirname, 'run-child.ts'),
        JSON.stringify(plan),
      ]),
    );
    let summary: Summary | undefined;
    this.onLine((line) => {
      if (line.startsWith('{"verdict"')) summary = JSON.parse(line) as Summary;
      else print(line);
    });
    this.summary = once(this.child, 'close').then(() => summary);
  }

  /** Lets the process remove its servers' folders, which a kill would leave behind. */
  override async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}
