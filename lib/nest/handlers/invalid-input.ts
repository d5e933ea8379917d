/** Marks the key errors that a client has caused, for the exception filter of any copy of this package. */
const INVALID_INPUT = Symbol.for('nestjs-interlock.invalid-input');

export function markInvalidInput(error: Error): void {
  Object.defineProperty(error, INVALID_INPUT, { value: true });
}

export function isInvalidInput(error: unknown): boolean {
  return INVALID_INPUT in Object(error);
}
