export const OTHER = 'other';

/** Limits the values of one metric attribute, because each value costs a time series for the life of the process. */
export class BoundedLabel {
  private readonly values = new Set<string>();

  constructor(private readonly limit: number) {}

  /** Returns the value itself if it is among the first `limit`, otherwise `other`. */
  of(value: string): string {
    if (this.values.size < this.limit) this.values.add(value);
    return this.values.has(value) ? value : OTHER;
  }
}
