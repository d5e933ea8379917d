/** The ends of the wait for one key. */
import type { Certainty } from '../../spi/backend-error.js';
import type { Busy, Grant } from '../../spi/lock-backend.js';
import type { Progress } from '../backend-calls/request-backlog.js';
import type { HandoffOffer } from '../lease/handoff-window.js';

export interface Granted {
  readonly kind: 'granted';
  readonly grant: Grant;
  /** Whether another claim of its owner may still be on its way to the server. */
  readonly uncertain: boolean;
  /** The handoff from the previous local holder. */
  readonly offer?: HandoffOffer;
}

/** How far a call with many keys had got when its `wait` expired. */
interface KeysProgress {
  readonly acquired: number;
  readonly wanted: number;
}

export type Refused =
  /** `unsent`: the request was still queued locally, or the call had not reached the key. */
  | { readonly kind: 'busy'; readonly busy: Busy; readonly unsent?: Progress | KeysProgress | undefined }
  | { readonly kind: 'unavailable'; readonly certainty: Certainty; readonly error: Error }
  | { readonly kind: 'aborted'; readonly reason: unknown }
  | { readonly kind: 'closed' };

/** A claim of a call with many keys was sent too late for its response to arrive within the call's grace period. */
export const UNANSWERED: Refused = { kind: 'busy', busy: {} };
