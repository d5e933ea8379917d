import type { CommandFilter, FaultProxy } from '../../../support/network/fault-proxy.js';
import { isClaim, isRelease, isRenewal } from '../../../support/network/mongodb-protocol.js';
import type { Verb } from '../network.js';
import { ProxiedNetwork } from './proxied-network.js';

const OPERATIONS = { claim: isClaim, renew: isRenewal, release: isRelease } as const;

/** A fault proxy for each MongoDB server. */
export class MongodbNetwork extends ProxiedNetwork {
  constructor(
    proxies: readonly FaultProxy[],
    readonly target: string,
  ) {
    super(proxies);
  }

  protected filterOf(verb: Verb): CommandFilter {
    return OPERATIONS[verb];
  }
}
