import { RedisScript } from '../redis/scripts/redis-script.js';
import { scripts } from './scripts/scripts.generated.js';

/** For the steps after which somebody else comes next. */
const withNext = (script: string): RedisScript =>
  new RedisScript(script.replace("include('pass-on')", () => scripts.passOn));

export const voteScript = new RedisScript(scripts.vote);
export const fenceScript = new RedisScript(scripts.fence);
export const renewScript = new RedisScript(scripts.renew);
export const restoreScript = new RedisScript(scripts.restore);
export const withdrawScript = withNext(scripts.withdraw);
export const releaseScript = withNext(scripts.release);
export const passScript = withNext(scripts.pass.replace("include('vote')", () => scripts.vote));
export const abandonScript = withNext(scripts.abandon);
export const evictScript = withNext(scripts.evict);
export const inspectScript = new RedisScript(scripts.inspect);

export const voteScripts: readonly RedisScript[] = [
  voteScript,
  fenceScript,
  renewScript,
  restoreScript,
  withdrawScript,
  releaseScript,
  passScript,
  abandonScript,
  evictScript,
  inspectScript,
];
