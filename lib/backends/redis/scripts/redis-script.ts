import { createHash } from 'node:crypto';
import type { RedisNode } from '../client/redis-client.js';
import { scripts } from './scripts.generated.js';

const pieces = new Map<string, string>([
  ['state', scripts.state],
  ['fence', scripts.fence],
  ['mine', scripts.mine],
  ['give-back', scripts.giveBack],
  ['hand-over', scripts.handOver],
  ['look', scripts.look],
]);

/** Lua has no include; a line `include('state')` stands for the text of that piece. */
function assemble(source: string): string {
  return source.replace(/^include\('([a-z-]+)'\)$/gm, (_line, name: string) => {
    const piece = pieces.get(name);
    if (piece === undefined) throw new Error(`unknown script fragment "${name}"`);
    return assemble(piece);
  });
}

/** A verb, carried out by the server in one atomic step. Nothing of it is worked out before it is needed. */
export class RedisScript {
  private whole: string | undefined;
  private hash: string | undefined;
  private beginning: string | undefined;

  constructor(private readonly text: string) {}

  get source(): string {
    return (this.whole ??= assemble(this.text));
  }

  get sha(): string {
    return (this.hash ??= createHash('sha1').update(this.source).digest('hex'));
  }

  /** How a call of it begins, behind the number of its parts. */
  get head(): string {
    return (this.beginning ??= `$7\r\nevalsha\r\n$${this.sha.length}\r\n${this.sha}\r\n`);
  }

  load(client: RedisNode): Promise<unknown> {
    return client.script('LOAD', this.source);
  }
}

export const claimScript = new RedisScript(scripts.claim);
export const releaseScript = new RedisScript(scripts.release);
export const passScript = new RedisScript(scripts.pass);
export const reserveScript = new RedisScript(scripts.reserve);
export const renewScript = new RedisScript(scripts.renew);
export const stayScript = new RedisScript(scripts.stay);
export const abandonScript = new RedisScript(scripts.abandon);
export const evictScript = new RedisScript(scripts.evict);
export const inspectScript = new RedisScript(scripts.inspect);
export const inspectAllScript = new RedisScript(scripts.inspectAll);

/** Run once, at the start. */
export const allowedScript = new RedisScript(scripts.allowed);

/** Those that are run by their hash. */
export const allScripts: readonly RedisScript[] = [
  claimScript,
  releaseScript,
  passScript,
  reserveScript,
  renewScript,
  stayScript,
  abandonScript,
  evictScript,
  inspectScript,
];
