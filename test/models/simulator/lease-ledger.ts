import type { Confirmation } from './network-link.js';

/** The leases of one simulation, for its checks. */
export class LeaseLedger {
  /** By key and fencing token. */
  readonly confirmations = new Map<string, Confirmation>();
  /** Leases transferred with a handle, by key and token and by owner. */
  readonly handedOver = new Set<string>();

  ownerOf(key: string, fence: bigint | undefined): string | undefined {
    return this.confirmations.get(`${key} ${fence}`)?.owner;
  }
}
