import {
  claimScript,
  releaseAndClaimScript,
  releaseScript,
  renewScript,
} from '../../../../lib/backends/redis/scripts/redis-script.js';
import * as votes from '../../../../lib/backends/redlock/vote-scripts.js';
import { FaultProxy, type CommandFilter } from '../../../support/network/fault-proxy.js';
import type { Verb } from '../network.js';
import { ProxiedNetwork } from './proxied-network.js';

const SCRIPTS: Readonly<Record<Verb, readonly string[]>> = {
  claim: [claimScript.sha, votes.voteScript.sha],
  renew: [renewScript.sha, votes.renewScript.sha],
  release: [
    releaseScript.sha,
    releaseAndClaimScript.sha,
    votes.releaseScript.sha,
    votes.releaseAndVoteScript.sha,
  ],
};

/** A fault proxy for each Redis node. */
export class RedisNetwork extends ProxiedNetwork {
  private constructor(
    proxies: readonly FaultProxy[],
    readonly target: unknown,
    readonly careful: unknown,
    isBroadcast: boolean,
  ) {
    super(proxies, isBroadcast);
  }

  /** @param targetOf builds the backend options, given a mapping from server ports to proxy ports */
  static async to(
    ports: readonly number[],
    targetOf: (portOf: (port: number) => number) => { target: unknown; careful?: unknown },
    isBroadcast = false,
  ): Promise<RedisNetwork> {
    const proxies = await Promise.all(ports.map((port) => FaultProxy.to(port)));
    const { target, careful } = targetOf((port) => proxies[ports.indexOf(port)]?.port ?? port);
    return new RedisNetwork(proxies, target, careful, isBroadcast);
  }

  holdMessages(): void {
    for (const proxy of this.proxies) proxy.holdMessages();
  }

  get messagesHeld(): number {
    return this.proxies.reduce((sum, proxy) => sum + proxy.messagesHeld, 0);
  }

  protected filterOf(verb: Verb): CommandFilter {
    return ([name = '', sha = '']) => /^evalsha$/i.test(name) && SCRIPTS[verb].includes(sha);
  }
}
