/** Assembles the Redlock Lua scripts from their fragments. */
import { RedisScript } from '../redis/scripts/redis-script.js';
import { scripts } from './scripts/scripts.generated.js';

const withHandoff = (script: string): RedisScript =>
  new RedisScript(script.replace("include('handoff')", () => scripts.handoff));

export const voteScript = new RedisScript(scripts.vote);
export const fenceScript = new RedisScript(scripts.fence);
export const renewScript = new RedisScript(scripts.renew);
export const restoreScript = new RedisScript(scripts.restore);
export const withdrawScript = withHandoff(scripts.withdraw);
export const releaseScript = withHandoff(scripts.release);
export const releaseAndVoteScript = withHandoff(
  scripts.releaseAndVote.replace("include('vote')", () => scripts.vote),
);
export const abandonScript = withHandoff(scripts.abandon);
export const evictScript = withHandoff(scripts.evict);
export const inspectScript = new RedisScript(scripts.inspect);

export const voteScripts: readonly RedisScript[] = [
  voteScript,
  fenceScript,
  renewScript,
  restoreScript,
  withdrawScript,
  releaseScript,
  releaseAndVoteScript,
  abandonScript,
  evictScript,
  inspectScript,
];
