import type { ConsoleAction } from '../state.js';
import { count } from './format.js';

/** The text of the confirmation dialog for an admin action. */
export interface Confirmation {
  readonly title: string;
  /** The target of the action; untrusted text. */
  readonly target: string;
  /** The effect of the action. */
  readonly description: string;
  readonly button: string;
}

export function confirmationOf(action: ConsoleAction): Confirmation {
  switch (action.type) {
    case 'release-lock':
      return {
        title: 'Release this lock?',
        target: action.key,
        description:
          'Only this holder loses the lock, and the next waiter acquires it. The holder is notified but not stopped, so its work may run twice.',
        button: 'Release lock',
      };
    case 'resign-leader':
      return {
        title: 'Change the leader of this group?',
        target: action.group,
        description:
          'The leader is deposed and the next standby takes over with a new term. Without a standby, the same instance may be elected again.',
        button: 'Change leader',
      };
    case 'trigger-job':
      return {
        title: 'Run this job now?',
        target: action.job,
        description: 'One instance runs the job once, even if it is paused. The schedule does not change.',
        button: 'Run job',
      };
    case 'pause-job':
      return {
        title: 'Pause this job?',
        target: action.job,
        description:
          'No scheduled runs start until the job is resumed, even after a deployment. A run in progress can finish.',
        button: 'Pause',
      };
    case 'resume-job':
      return {
        title: 'Resume this job?',
        target: action.job,
        description:
          'The job runs again at its next scheduled time. Runs skipped while it was paused are not caught up.',
        button: 'Resume',
      };
    case 'cancel-run':
      return {
        title: 'Cancel this run?',
        target: action.run,
        description:
          'A pending run does not start. A run in progress is signalled to abort, and is shown as running until it ends.',
        button: 'Cancel run',
      };
    case 'rerun-tick':
      return {
        title: 'Run this tick now?',
        target: action.run,
        description:
          'One instance runs the job once for this tick, with its original scheduled time. Success clears the alarm.',
        button: 'Run tick',
      };
    case 'delete-job':
      return {
        title: 'Delete this job?',
        target: action.job,
        description: 'The job is deleted permanently, with its schedule, history and logs.',
        button: 'Delete job',
      };
    case 'create-job':
      return {
        title: 'New stored job',
        target: action.job,
        description: 'The job is stored, and runs on any instance that has its handler.',
        button: 'Create job',
      };
    case 'reschedule-job':
      return {
        title: 'Edit schedule',
        target: action.job,
        description: 'All instances use the new schedule until it is reset, even after a deployment.',
        button: 'Save schedule',
      };
    case 'reset-schedule':
      return {
        title: 'Reset this schedule?',
        target: action.job,
        description: 'The job returns to its original schedule.',
        button: 'Reset schedule',
      };
    case 'pause-jobs':
      return {
        title: 'Pause the selected jobs?',
        target: action.jobs.join(', '),
        description:
          'No scheduled runs start until the jobs are resumed, even after a deployment. Runs in progress can finish.',
        button: 'Pause',
      };
    case 'resume-jobs':
      return {
        title: 'Resume the selected jobs?',
        target: action.jobs.join(', '),
        description:
          'The jobs run again at their next scheduled times. Recurring jobs do not catch up on the runs that they skipped.',
        button: 'Resume',
      };
    case 'rerun-ticks':
      return {
        title: 'Rerun the selected ticks?',
        target: action.runs.join(', '),
        description: 'Each failed or missed tick runs once more, with its original scheduled time.',
        button: 'Rerun',
      };
    case 'reject-message':
      return {
        title: 'Move this message to the dead letters?',
        target: `${action.queue}: ${action.id}`,
        description:
          'The message leaves its queue, which unblocks the next one with its key. You can then retry or delete the dead letter.',
        button: 'Move to dead letters',
      };
    case 'retry-dead-letter':
      return {
        title: 'Retry this dead letter?',
        target: `${action.queue}: ${action.id}`,
        description: 'The message moves to the end of its queue and is delivered again.',
        button: 'Retry',
      };
    case 'delete-dead-letter':
      return {
        title: 'Delete this dead letter?',
        target: `${action.queue}: ${action.id}`,
        description: 'The message is deleted permanently.',
        button: 'Delete',
      };
    case 'redrive-queue':
      return {
        title: 'Redrive the dead letters?',
        target: action.queue,
        description: `The ${action.max === undefined ? 'dead letters' : count(action.max, 'dead letter')} that you see now will be delivered again, as if new. Later ones stay.`,
        button: 'Redrive',
      };
    case 'purge-queue':
      return {
        title: 'Purge this queue?',
        target: action.queue,
        description:
          'All waiting and delayed messages are deleted permanently. Messages in flight and dead letters stay.',
        button: 'Purge',
      };
    case 'purge-dead-letters':
      return {
        title: 'Purge the dead letters?',
        target: action.queue,
        description: `The ${count(action.max ?? 0, 'dead letter')} that you see now will be deleted permanently. Later ones stay.`,
        button: 'Purge',
      };
    case 'pause-queue':
      return {
        title: 'Pause this queue?',
        target: action.queue,
        description:
          'No messages are delivered until the queue is resumed. New messages are still accepted, and those in flight can finish.',
        button: 'Pause',
      };
    case 'resume-queue':
      return {
        title: 'Resume this queue?',
        target: action.queue,
        description: 'Message delivery resumes immediately.',
        button: 'Resume',
      };
  }
}

/** Warns if a triggered run may do the same work twice. */
export const TRIGGER_WARNINGS = {
  pending: 'A run of this job is already pending. Cancel it first, or the work may be done twice.',
  running: 'This job is running now. Another run may do the work twice.',
} as const;

export const DELETE_WARNING =
  'This job is running now. Deleting it does not stop that run, and leaves no record of its outcome. To stop the run, cancel it first.';

export const IN_FLIGHT_WARNING =
  'This message is in flight. Its handler is signalled to abort but not stopped, so it may keep running beside the next one, or may still start if the message is prefetched. If the handler hangs, restart its instance to free its slot.';
