import type { Entry } from '../scenarios/scenario.js';
import type { Rig } from './rig.js';

/** Turns an entry's failure into its remark, so that the other entries are still measured. */
export function failSafe<On extends Pick<Rig, 'replaceAll'>>(entry: Entry<On>): Entry<On> {
  return {
    name: entry.name,
    async measure(rig) {
      try {
        return await entry.measure(rig);
      } catch (error) {
        console.error(`${entry.name} failed:`, error);
        await rig.replaceAll();
        return { remark: failureOf(error) };
      }
    },
  };
}

/** The remark for an error, without the stack trace of a worker. */
export function failureOf(error: unknown): string {
  const [first = ''] = String(error).split('\n');
  return `failed: ${first.replace(/^.*Error: /, '')}`;
}
