import type { ContractCase, ContractOptions } from 'nestjs-interlock/testing';
import { describeCases } from '../../lib/testing/contract/contract.js';

/** These cases make a thousand operations each. `long-cases.slow.spec.ts` runs them once per backend. */
export const isLong = ({ id }: ContractCase): boolean => id === 'renew-batch' || id === 'turns';

/** The contract without its long cases, for `npm test`. */
export function describeLockBackend(name: string, options: ContractOptions): void {
  describeCases(name, options, (one) => !isLong(one));
}
