import { userInfo } from 'node:os';

/** The operator whom the records and logs name for an action of the CLI or the standalone console. */
export function terminalUser(): string {
  try {
    return `${userInfo().username} at a terminal`;
  } catch {
    // the user of a container may have no name
    return 'somebody at a terminal';
  }
}
