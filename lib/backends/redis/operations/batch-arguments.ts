/** Encodes the requests of a batch as the arguments of scripts/apply-runs.lua. */
import type { ContendedEntry } from '../../../spi/contended-batch.js';
import type { Claim } from '../../../spi/lock-backend.js';
import type { ClaimFormat } from './claim-format.js';

/** Keeps a script short, and lets the server run one batch while the client prepares the next. */
export const KEY_BATCH_SIZE = 32;

/** @param entries releases, and then claims */
export function batchArguments(entries: readonly ContendedEntry[], format: ClaimFormat): string[] {
  const released: string[] = [];
  const runs: { readonly claim: Claim; owners: string }[] = [];
  for (const entry of entries) {
    const run = runs.at(-1);
    if (entry.type === 'release') released.push(entry.grant.claim.owner);
    else if (run && haveSameTerms(run.claim, entry.claim)) run.owners += ` ${entry.claim.owner}`;
    else runs.push({ claim: entry.claim, owners: entry.claim.owner });
  }
  const args = [released.join(' ')];
  for (const { claim, owners } of runs)
    args.push(
      owners,
      String(claim.ttlMs),
      format.kindOf(claim),
      claim.queue ? 'q' : '',
      format.keyTtlOf(claim.ttlMs) ?? '',
    );
  return args;
}

function haveSameTerms(a: Claim, b: Claim): boolean {
  return (
    a.mode === b.mode &&
    a.take === b.take &&
    a.of === b.of &&
    a.ttlMs === b.ttlMs &&
    a.queue === b.queue &&
    a.firm === b.firm
  );
}
