/** Assembles the Lua lock scripts from their fragments. */
import { createHash } from 'node:crypto';
import type { RedisNode } from '../client/redis-client.js';
import { scripts } from './scripts.generated.js';

const fragments = new Map<string, string>([
  ['state', scripts.state],
  ['fence', scripts.fence],
  ['store-lock', scripts.storeLock],
  ['apply-runs', scripts.applyRuns],
  ['check-owner', scripts.checkOwner],
  ['release-lock', scripts.releaseLock],
  ['handoff', scripts.handoff],
  ['add-holders', scripts.addHolders],
  ['claim', scripts.claim],
  ['release', scripts.release],
  ['snapshot', scripts.snapshot],
]);

/** Replaces each line such as `include('state')` with that fragment. */
function assemble(source: string): string {
  return source.replace(/^include\('([a-z-]+)'\)$/gm, (_line, name: string) => {
    const fragment = fragments.get(name);
    if (fragment === undefined) throw new Error(`unknown script fragment "${name}"`);
    return assemble(fragment);
  });
}

/** A Lua script whose source and hash are computed on first use. */
export class RedisScript {
  private assembled: string | undefined;
  private hash: string | undefined;
  private encodedHead: string | undefined;

  constructor(private readonly text: string) {}

  get source(): string {
    return (this.assembled ??= assemble(this.text));
  }

  get sha(): string {
    return (this.hash ??= createHash('sha1').update(this.source).digest('hex'));
  }

  /** The RESP encoding of `EVALSHA <sha>`. */
  get head(): string {
    return (this.encodedHead ??= `$7\r\nevalsha\r\n$${this.sha.length}\r\n${this.sha}\r\n`);
  }

  load(client: RedisNode): Promise<unknown> {
    return client.script('LOAD', this.source);
  }
}

export const claimScript = new RedisScript(scripts.claim);
export const releaseScript = new RedisScript(scripts.release);
export const releaseAndClaimScript = new RedisScript(scripts.releaseAndClaim);
export const batchScript = new RedisScript(scripts.batch);
export const batchKeyScript = new RedisScript(scripts.batchKey);
export const reserveScript = new RedisScript(scripts.reserve);
export const renewScript = new RedisScript(scripts.renew);
export const restoreScript = new RedisScript(scripts.restore);
export const heartbeatScript = new RedisScript(scripts.heartbeat);
export const abandonScript = new RedisScript(scripts.abandon);
export const evictScript = new RedisScript(scripts.evict);
export const inspectScript = new RedisScript(scripts.inspect);
export const inspectAllScript = new RedisScript(scripts.inspectAll);

/** Runs once, at startup. */
export const checkAclScript = new RedisScript(scripts.checkAcl);

/** Preloaded at startup. */
export const allScripts: readonly RedisScript[] = [
  claimScript,
  releaseScript,
  releaseAndClaimScript,
  batchScript,
  batchKeyScript,
  reserveScript,
  renewScript,
  heartbeatScript,
  abandonScript,
  evictScript,
  inspectScript,
];
