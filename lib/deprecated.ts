/** The names that have moved to `nestjs-interlock/backend`. The root entry point keeps them for existing programs. */
export {
  /** @deprecated Import `BackendError` from 'nestjs-interlock/backend'. */
  BackendError,
  /** @deprecated Import `Certainty` from 'nestjs-interlock/backend'. */
  type Certainty,
} from './spi/backend-error.js';
export type {
  /** @deprecated Import `DocumentCollection` from 'nestjs-interlock/backend'. */
  DocumentCollection,
  /** @deprecated Import `DocumentLink` from 'nestjs-interlock/backend'. */
  DocumentLink,
  /** @deprecated Import `DocumentRequest` from 'nestjs-interlock/backend'. */
  DocumentRequest,
  /** @deprecated Import `DocumentSnapshot` from 'nestjs-interlock/backend'. */
  DocumentSnapshot,
  /** @deprecated Import `DocumentVersion` from 'nestjs-interlock/backend'. */
  DocumentVersion,
  /** @deprecated Import `VersionedDocument` from 'nestjs-interlock/backend'. */
  VersionedDocument,
} from './spi/document-link.js';
export type {
  /** @deprecated Import `BackendContext` from 'nestjs-interlock/backend'. */
  LegacyBackendContext as BackendContext,
  /** @deprecated Import `BackendTraits` from 'nestjs-interlock/backend'. */
  BackendTraits,
  /** @deprecated Import `BatchEntry` from 'nestjs-interlock/backend'. */
  BatchEntry,
  /** @deprecated Import `BatchResult` from 'nestjs-interlock/backend'. */
  BatchResult,
  /** @deprecated Import `Busy` from 'nestjs-interlock/backend'. */
  Busy,
  /** @deprecated Import `Claim` from 'nestjs-interlock/backend'. */
  Claim,
  /** @deprecated Import `Grant` from 'nestjs-interlock/backend'. */
  Grant,
  /** @deprecated Import `KeySummary` from 'nestjs-interlock/backend'. */
  KeySummary as KeySight,
  /** @deprecated Import `PendingClaim` from 'nestjs-interlock/backend'. */
  PendingClaim as Place,
  /** @deprecated Import `RenewOutcome` from 'nestjs-interlock/backend'. */
  RenewOutcome,
} from './spi/lock-backend.js';
export {
  /** @deprecated Import `isGrant` from 'nestjs-interlock/backend'. */
  isGrant,
} from './spi/lock-backend.js';
