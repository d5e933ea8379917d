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

export type Refused =
  /** `unsent`: the request was still queued locally. */
  | { readonly kind: 'busy'; readonly busy: Busy; readonly unsent?: Progress | undefined }
  | { readonly kind: 'unavailable'; readonly certainty: Certainty; readonly error: Error }
  | { readonly kind: 'aborted'; readonly reason: unknown }
  | { readonly kind: 'closed' };
