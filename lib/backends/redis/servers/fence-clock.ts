/** Decides when the server may increment a fencing token without reading its clock, a fifth of a claim's cost. */

/** Shorter than any failover. */
const FRESH_MS = 10;

/** Tracks the last clock-based token per socket: a failover or restart that loses tokens also closes the socket. */
export class FenceClock {
  private name = '';
  private connection: object | undefined;
  private untilMs = -Infinity;

  /** @param name the key that stores the last token */
  isFresh(name: string, connection: object | undefined, nowMs: number): boolean {
    return nowMs < this.untilMs && connection === this.connection && name === this.name;
  }

  /** Records that a claim sent at `sentAtMs` received a clock-based token. */
  record(name: string, connection: object | undefined, sentAtMs: number): void {
    this.name = name;
    this.connection = connection;
    this.untilMs = sentAtMs + FRESH_MS;
  }
}
