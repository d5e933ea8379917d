import type { OutgoingHttpHeaders } from 'node:http';

/** A rejected request. The message is sent to the viewer. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly headers: OutgoingHttpHeaders = {},
  ) {
    super(message);
  }
}

/** A malformed admin action. */
export class WrongAction extends Refusal {
  constructor(message: string) {
    super(400, message);
  }
}
