import { isCluster, knownOptions, type RedisClient, type RedisNode } from '../client/redis-client.js';
import type { WasResent } from '../client/resends.js';
import type { ScriptRequest } from './script-request.js';
import { bulk } from './step-keys.js';

const ANSWERED = Promise.resolve() as Promise<never>;

/**
 * A step, in the shape in which ioredis takes its own commands. What it makes of `client.evalsha(…)` is the same to the
 * server, but goes through options, transformers and conversions that no step needs, and those are a good part of what
 * a command costs this process (ADR 15).
 */
export class ScriptCall<T = unknown> {
  readonly name = 'evalsha';
  promise: Promise<T>;
  /** Functions of their own: those who trace a client put theirs around them, and call these without an object. */
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** The client's own notes. */
  isTraced = false;
  inTransaction = false;

  /** @param repair what is done about an error */
  constructor(
    private step: ScriptRequest<T> | undefined,
    repair: (step: ScriptRequest<T>, error: unknown, repeated: WasResent) => Promise<T>,
    repeated: WasResent,
  ) {
    let settle!: (answer: T | Promise<T>) => void;
    this.promise = new Promise((resolve) => {
      settle = resolve;
    });
    this.resolve = (reply) => {
      const { step } = this;
      if (!step) return;
      // V8 may keep a call until it looks through all of its memory, and with it whatever the call knows
      this.step = undefined;
      this.promise = ANSWERED;
      settle(read(step, reply, repeated));
    };
    this.reject = (error) => {
      if (this.step) settle(repair(this.step, error, repeated));
    };
  }

  /** For errors and traces. */
  get args(): string[] {
    if (!this.step) return [];
    const { script, keys, args: given } = this.step;
    return [script.sha, String(keys.names.length), ...keys.names, ...given];
  }

  toWritable(): string {
    if (!this.step) return '';
    const { script, keys, args } = this.step;
    let text = `*${3 + keys.names.length + args.length}\r\n${script.head}${keys.text}`;
    for (const argument of args) text += bulk(argument);
    return text;
  }

  /** Which version of the protocol is spoken makes no difference to what a script answers. */
  setReplyContext(): void {}
}

/** Whether this client does nothing with a command of its own that it would not do with a {@link ScriptCall}. */
export function takesScriptCalls(client: RedisClient): client is RedisNode {
  if (isCluster(client) || typeof client.sendCommand !== 'function') return false;
  const { keyPrefix, commandTimeout, enableAutoPipelining, showFriendlyErrorStack } = knownOptions(client);
  return !keyPrefix && commandTimeout === undefined && !enableAutoPipelining && !showFriendlyErrorStack;
}

/** What the reply means; one that means nothing rejects. */
function read<T>(step: ScriptRequest<T>, reply: unknown, repeated: WasResent): T | Promise<T> {
  try {
    return step.parse(textOf(reply), repeated);
  } catch (error) {
    const cause = error as Error;
    return Promise.reject(cause);
  }
}

/** Texts come as buffers. */
function textOf(reply: unknown): unknown {
  if (typeof reply === 'number') return reply;
  if (Buffer.isBuffer(reply)) return reply.toString();
  return Array.isArray(reply) ? reply.map(textOf) : reply;
}
