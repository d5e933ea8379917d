/** The advisory lock that a process has for as long as it listens to a channel. */
export function presence(channel: string): string {
  return `hashtextextended(${channel}, 0)`;
}
