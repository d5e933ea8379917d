/** Serializes lease handles. The format is exchanged between processes and releases. */
import type { Claim, Grant, LockMode } from '../../spi/lock-backend.js';
import { LockConfigurationError } from '../../common/errors/errors.js';

/** One lock of a handle: its grant and the caller's key. */
export interface HandlePart {
  readonly name: string;
  readonly grant: Grant;
  /** The remainder of `minHold`. */
  readonly lingerMs: number;
  /** Whether a local handoff gave it a fencing token that differs from the server's. */
  readonly wasPassedOn: boolean;
}

type Packed = [
  name: string,
  key: string,
  owner: string,
  mode: LockMode,
  take: number,
  of: number,
  ttlMs: number,
  fence: string,
  ticket?: unknown,
  lingerMs?: number,
  wasPassedOn?: 1,
];

/** Returns a string that is safe in URLs, headers and messages. */
export function packHandle(parts: readonly HandlePart[]): string {
  const packed = parts.map(({ name, grant, lingerMs, wasPassedOn }): Packed => {
    const { key, owner, mode, take, of, ttlMs } = grant.claim;
    const packed: Packed = [name, key, owner, mode, take, of, ttlMs, grant.fence.toString(), grant.ticket];
    if (wasPassedOn) packed.push(lingerMs, 1);
    else if (lingerMs > 0) packed.push(lingerMs);
    return packed;
  });
  return Buffer.from(JSON.stringify([1, ...packed])).toString('base64url');
}

/** @throws LockConfigurationError if the handle is invalid */
export function unpackHandle(handle: string): [HandlePart, ...HandlePart[]] {
  const [version, ...packed] = parse(handle);
  const parts = packed.filter(isPacked).map((part): HandlePart => {
    const [name, key, owner, mode, take, of, ttlMs, fence, ticket, lingerMs = 0, wasPassedOn] = part;
    const claim: Claim = { key, owner, mode, take, of, ttlMs, queue: false };
    return {
      name,
      lingerMs,
      wasPassedOn: wasPassedOn === 1,
      grant: {
        claim,
        fence: BigInt(fence),
        sentAtMs: 0,
        ...(ticket === undefined || ticket === null ? {} : { ticket }),
      },
    };
  });
  const [first, ...others] = parts;
  if (version !== 1 || !first || parts.length !== packed.length) throw invalidHandle();
  return [first, ...others];
}

function parse(handle: unknown): unknown[] {
  try {
    const value: unknown = JSON.parse(Buffer.from(String(handle), 'base64url').toString());
    if (Array.isArray(value)) return value;
  } catch {
    // Reported below.
  }
  throw invalidHandle();
}

const MODES: ReadonlySet<unknown> = new Set<LockMode>(['exclusive', 'shared', 'permits']);
/** A valid `Claim.owner`. The content of a handle reaches the server unescaped. */
const OWNER = /^[A-Za-z0-9_.:/@~-]{1,128}$/;

function isPacked(part: unknown): part is Packed {
  if (!Array.isArray(part)) return false;
  const [name, key, owner, mode, take, of, ttlMs, fence, , lingerMs = 0] = part as unknown[];
  return (
    [name, key, owner, fence].every((text) => typeof text === 'string') &&
    OWNER.test(String(owner)) &&
    MODES.has(mode) &&
    [take, of, ttlMs, lingerMs].every((number) => Number.isInteger(number) && Number(number) >= 0) &&
    /^\d+$/.test(String(fence))
  );
}

function invalidHandle(): LockConfigurationError {
  return new LockConfigurationError('Invalid lease handle; pass the result of lease.handle() unchanged.');
}
