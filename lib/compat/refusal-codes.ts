import { CLOSING, type RefusalCode } from '../nest/invocation/job-tracker.js';

/** Releases up to 0.7 report a skipped call with a sentence alone, so its code is derived from that. */
export function codeOfOldRefusal(why: string): RefusalCode {
  return why === CLOSING.why ? 'shutdown' : 'guard';
}
