import type { Certainty } from '../../spi/backend-error.js';
import type { Busy, Grant } from '../../spi/lock-backend.js';
import type { Progress } from '../requests/request-backlog.js';
import type { HandoffOffer } from '../lease/handoff-window.js';

/** The result of a request for one key. */
export type AcquireResult =
  /** `offer`: the handoff from the previous local holder. */
  | {
      readonly kind: 'granted';
      readonly grant: Grant;
      readonly uncertain: boolean;
      readonly offer?: HandoffOffer;
    }
  /** `unsent`: the request was still queued locally. */
  | { readonly kind: 'busy'; readonly busy: Busy; readonly unsent?: Progress | undefined }
  | { readonly kind: 'unavailable'; readonly certainty: Certainty; readonly error: Error }
  | { readonly kind: 'aborted'; readonly reason: unknown }
  | { readonly kind: 'closed' };

export type Granted = Extract<AcquireResult, { kind: 'granted' }>;
