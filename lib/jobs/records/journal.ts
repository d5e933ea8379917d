/**
 * Where the records of jobs are kept: one log for each job, and one for the replicas.
 *
 * A log is a text that entries are added to, behind a base: what all earlier entries came to. Whoever adds an entry learns
 * what the others have added, in the same step, so everybody knows the same order, and what follows from it is worked out
 * here ({@link JobState}) and not by each server anew. All texts are ASCII, so their lengths are the same everywhere.
 */
export interface Journal {
  /**
   * One atomic step: adds an entry, if there is one, and answers all logs that are asked for and have changed.
   *
   * @throws BackendError; an entry may have been added all the same, so it has to bear being added twice
   */
  exchange(post: Post | undefined, wanted: readonly Mark[] | 'all'): Promise<Answer>;
}

/** How far somebody knows a log: the number of its base, and the length of what is behind that. */
export interface Mark {
  readonly log: string;
  readonly no: number;
  readonly length: number;
}

/** An entry for one log. The server writes its time before it, and the end of the line behind it. */
export interface Post {
  readonly log: string;
  readonly entry: string;
  /** How far its author knows the log; the answer has what is new. */
  readonly known: Mark;
  /** What the log came to as far as it is known: takes the place of that, unless somebody was quicker. */
  readonly base?: string;
}

/** A log as it is on the server. */
export interface Page {
  readonly log: string;
  readonly no: number;
  /** Undefined when it is the one that is known. */
  readonly base: string | undefined;
  /** All entries behind the base. */
  readonly tail: string;
}

export interface Answer {
  /** The server's time, in ms since 1970. */
  readonly nowMs: number;
  readonly pages: readonly Page[];
}

/** Logs whose names start with this are not part of `all`. No job's log does. */
export const UNLISTED = '~~';

/** Logs that nobody has added anything to for so long may be forgotten. */
export const KEPT_MS = 90 * 86_400_000;

/** Whether a log is another one than somebody knows. */
export function isNews({ no, length }: Pick<Mark, 'no' | 'length'>, known: Mark | undefined): boolean {
  return known?.no !== no || known.length !== length;
}
