/**
 * What came of a request, to be taken once. A Promise keeps what it was resolved with for as long as V8 keeps the Promise:
 * one that had to wait has grown old by then, and old ones go only when all of the memory is looked through.
 */
export class Answer<T extends object> {
  constructor(private result: T | undefined) {}

  take(): T {
    const { result } = this;
    if (!result) throw new Error('This result was already consumed.');
    this.result = undefined;
    return result;
  }
}
