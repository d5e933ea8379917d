/** The key of the advisory lock that a process holds while it listens on a channel. */
export function presence(channel: string): string {
  return `hashtextextended(${channel}, 0)`;
}
