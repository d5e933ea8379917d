import type { ConsoleSnapshot } from '../readers/snapshot-poller.js';
import type { ConsoleState, ConsoleSummary } from '../state.js';

export type Serializer = (snapshot: ConsoleSnapshot) => string;

/** Serializes each snapshot once per form and access level, however many viewers there are. */
export class SnapshotTexts {
  private readonly texts = new WeakMap<ConsoleSnapshot, Map<string, string>>();

  constructor(private readonly title: string) {}

  serializer(write: boolean, isSummary: boolean): Serializer {
    const form = `${write} ${isSummary}`;
    return (snapshot) => {
      const known = this.texts.getOrInsertComputed(snapshot, () => new Map<string, string>());
      return known.getOrInsertComputed(form, () => this.serialize(snapshot, write, isSummary));
    };
  }

  private serialize(snapshot: ConsoleSnapshot, write: boolean, isSummary: boolean): string {
    const summary: ConsoleSummary = { ...snapshot.summary, title: this.title, write };
    const state: ConsoleState = isSummary
      ? summary
      : { ...summary, ...snapshot.cluster, ...snapshot.lists() };
    return JSON.stringify(state);
  }
}
