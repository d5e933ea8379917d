import type { Sight, Vote } from './voter.js';

type Fact = string | number;

const GONE: Vote = { kind: 'gone' };

/** What `vote.lua` answers to a try that wanted that fence. */
export function readVote(reply: unknown, wanted = 0): Vote {
  if (Array.isArray(reply)) {
    const [holder, leftMs, ticket, atUs] = reply as Fact[];
    return {
      kind: 'no',
      holder: String(holder),
      leftMs: Math.max(0, Number(leftMs)),
      ticket: String(ticket),
      atUs: Number(atUs),
    };
  }
  if (reply === 1)
    return wanted > 0 ? { kind: 'yes', floor: wanted, fence: wanted } : { kind: 'yes', floor: 0 };
  const text = String(reply);
  if (text === '0') return GONE;
  if (!text.startsWith('=')) return { kind: 'yes', floor: Number(text) };
  const fence = Number(text.slice(1));
  return { kind: 'yes', floor: fence, fence };
}

/** What `pass.lua` answers: whether there was something to give back, and what `vote.lua` would answer. */
export function readPassing(reply: unknown): readonly [isHis: boolean, vote: unknown] {
  return Array.isArray(reply) && reply.length === 2 ? [false, reply[1]] : [true, reply];
}

/** What `inspect.lua` answers. */
export function readSight(reply: unknown): Sight {
  const [holder = '', leftMs, waiting, fence] = reply as Fact[];
  return {
    holder: holder === '' ? undefined : String(holder),
    leftMs: Math.max(0, Number(leftMs)),
    waiting: Number(waiting),
    fence: Number(fence),
  };
}
