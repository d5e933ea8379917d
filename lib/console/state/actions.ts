/** Exactly one of `cron`, `every` and `at`, as for `JobService.schedule`. */
export interface ScheduleFields {
  readonly cron?: string;
  readonly timeZone?: string;
  readonly every?: string;
  readonly at?: string;
}

/**
 * The body of `POST act`: an admin action. The user's identity comes from the request, never from this body.
 *
 * `fence`, `version`, `versions`, `ifLast`, `max` and `untilMs` state what the operator saw. With them, the action leaves
 * anything newer alone; without them, it applies to the current state.
 */
export type ConsoleAction =
  | { readonly type: 'release-lock'; readonly key: string; readonly fence?: string | undefined }
  | { readonly type: 'resign-leader'; readonly group: string; readonly fence?: string | undefined }
  | {
      readonly type: 'trigger-job' | 'pause-job' | 'resume-job' | 'delete-job' | 'reset-schedule';
      readonly job: string;
      readonly version?: string | undefined;
    }
  | {
      readonly type: 'cancel-run' | 'rerun-tick';
      readonly run: string;
      /** Refuses a rerun if the tick has had a later attempt. */
      readonly ifLast?: boolean | undefined;
    }
  | ({
      readonly type: 'create-job';
      readonly job: string;
      readonly handler: string;
      /** JSON. */
      readonly data?: string;
    } & ScheduleFields)
  | ({
      readonly type: 'reschedule-job';
      readonly job: string;
      readonly version?: string | undefined;
    } & ScheduleFields)
  | {
      readonly type: 'pause-jobs' | 'resume-jobs';
      readonly jobs: readonly string[];
      /** One for each of `jobs`. */
      readonly versions?: readonly string[] | undefined;
    }
  | { readonly type: 'rerun-ticks'; readonly runs: readonly string[]; readonly ifLast?: boolean | undefined }
  | {
      readonly type: 'reject-message' | 'retry-dead-letter' | 'delete-dead-letter';
      readonly queue: string;
      readonly id: string;
    }
  | {
      readonly type: 'redrive-queue' | 'purge-queue' | 'purge-dead-letters' | 'pause-queue' | 'resume-queue';
      readonly queue: string;
      /** A redrive, or a purge of dead letters, takes at most this many. */
      readonly max?: number | undefined;
      /** It takes only those that were dead letters at this time. */
      readonly untilMs?: number | undefined;
    };

/** The result of an admin action: whether it succeeded (`done`) and a message for the user (`says`). */
export interface ConsoleAnswer {
  readonly done: boolean;
  readonly says: string;
  /** Set with `done` if the target was already in the requested state. */
  readonly isUnchanged?: true;
  /** Set if nothing was done, because the target is no longer what the operator saw. */
  readonly isOutdated?: true;
  /** Set if the lock server did not confirm the action, or an item of a selection, which may still have taken effect. */
  readonly isUnknown?: true;
  /** The id of the run that it has requested. */
  readonly run?: string;
  /** For a selection: the message of each item on which it had no effect. */
  readonly failures?: readonly string[];
}
