import type { OutgoingHttpHeaders } from 'node:http';

/** A rejected request. The message is sent to the viewer. */
export class HttpError extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly headers: OutgoingHttpHeaders = {},
  ) {
    super(message);
  }
}

/** A malformed admin action. */
export class InvalidActionError extends HttpError {
  constructor(message: string) {
    super(400, message);
  }
}
