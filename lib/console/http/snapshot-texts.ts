import { createHash } from 'node:crypto';
import type { ConsoleSnapshot } from '../readers/snapshot-poller.js';
import type { ConsoleState, ConsoleSummary } from '../state.js';

interface SnapshotText {
  readonly text: string;
  /** Equal for snapshots that differ only in their time. */
  readonly signature: string;
}

export type Serializer = (snapshot: ConsoleSnapshot) => SnapshotText;

/** Serializes each snapshot once per form and access level, however many viewers there are. */
export class SnapshotTexts {
  private readonly texts = new WeakMap<ConsoleSnapshot, Map<string, SnapshotText>>();

  constructor(private readonly title: string) {}

  serializer(write: boolean, isSummary: boolean): Serializer {
    const form = `${write} ${isSummary}`;
    return (snapshot) => {
      const known = this.texts.getOrInsertComputed(snapshot, () => new Map<string, SnapshotText>());
      return known.getOrInsertComputed(form, () => this.serialize(snapshot, write, isSummary));
    };
  }

  private serialize(snapshot: ConsoleSnapshot, write: boolean, isSummary: boolean): SnapshotText {
    const summary: ConsoleSummary = { ...snapshot.summary, title: this.title, write };
    const state: ConsoleState = isSummary
      ? summary
      : { ...summary, ...snapshot.cluster, ...snapshot.lists() };
    const timeless = JSON.stringify({ ...state, atMs: 0, locks: { ...state.locks, ageMs: 0 } });
    return { text: JSON.stringify(state), signature: createHash('sha256').update(timeless).digest('base64') };
  }
}
