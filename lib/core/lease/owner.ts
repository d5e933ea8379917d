import { randomBytes } from 'node:crypto';

/**
 * Generates owner IDs of the form `identity~nonce-counter`. The 96-bit nonce per service and the counter make them
 * unique; the identity tells operators who holds a lock.
 */
export class OwnerIds {
  private readonly stem: string;
  private readonly nonce = `~${randomBytes(12).toString('hex')}-`;
  private counter = 0;

  constructor(identity: string) {
    this.stem = identity + this.nonce;
  }

  /** Whether this service created that owner. */
  isOwn(owner: string | undefined): boolean {
    return owner?.includes(this.nonce) === true;
  }

  /**
   * @param identity replaces the service's identity for this acquisition
   * @param suffix follows the counter
   */
  next(identity?: string, suffix = ''): string {
    const stem = identity === undefined ? this.stem : identity + this.nonce;
    return stem + (++this.counter).toString(36) + suffix;
  }
}

/** Returns the human-readable part of an owner ID. */
export function identityOf(owner: string): string {
  return owner.split('~', 1)[0] ?? owner;
}
