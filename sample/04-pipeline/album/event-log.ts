/** A processing step that a worker completed for a photo. */
export interface Entry {
  readonly type: 'resized' | 'counted';
  readonly photo: string;
  /** Number of times the photo has been delivered so far. */
  readonly deliveries: number;
}

/** Records the workers' progress for the demo's report. */
export abstract class EventLog {
  /** Resolves once the entry is recorded. */
  abstract write(entry: Entry): Promise<void>;
}
