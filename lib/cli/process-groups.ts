/** Finds and signals the processes of a POSIX session. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

interface ProcessStatus {
  readonly group: number;
  readonly session: number;
  readonly hasEnded: boolean;
}

/**
 * The process groups of a session that still have a running process. Without `/proc`, only the leader's group is known.
 *
 * As PID 1 of a container, Node.js inherits orphans and never reaps them. Such zombies still accept signals, so a probe
 * with signal 0 would find their group for ever.
 */
export function runningGroupsOf(session: number): number[] {
  const members = listProcesses().filter((status) => status.session === session);
  if (members.length === 0) return signalGroup(session, 0) === 'gone' ? [] : [session];
  return [...new Set(members.filter(({ hasEnded }) => !hasEnded).map(({ group }) => group))];
}

export function signalGroup(group: number, signal: NodeJS.Signals | 0): 'sent' | 'gone' | 'denied' {
  try {
    process.kill(-group, signal);
    return 'sent';
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH' ? 'gone' : 'denied';
  }
}

function listProcesses(): ProcessStatus[] {
  try {
    // The `/proc` of another PID namespace has other processes under the same IDs.
    if (readlinkSync('/proc/self') !== String(process.pid)) return [];
    return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (statusOf(name) ?? []) : []));
  } catch {
    // The system has no `/proc`, as on macOS.
    return [];
  }
}

function statusOf(id: string): ProcessStatus | undefined {
  try {
    const line = readFileSync(`/proc/${id}/stat`, 'utf8');
    // The fields follow the program's name, which may contain spaces and parentheses.
    const [state, , group, session] = line.slice(line.lastIndexOf(')') + 2).split(' ');
    return { group: Number(group), session: Number(session), hasEnded: state === 'Z' };
  } catch {
    // The process has ended since the listing.
    return undefined;
  }
}
