/** The Redis signal store. `sync.lua` documents the keys. */
import { realDelay } from '../../../common/async/native-scheduling.js';
import type { Clock } from '../../../common/time/clock.js';
import { keyFamily } from '../../../spi/key-family.js';
import type { ChannelSubscription, MessageListener, RedisLink } from '../../../spi/server-link.js';
import { runInTime } from '../../../storage/deadlines/deadline.js';
import { scripts } from './scripts.generated.js';
import {
  MAX_UNACKED_BYTES,
  type PublishRequest,
  type SyncResponse,
  type SignalStore,
  type SyncRequest,
} from '../../signal-store.js';

/**
 * An acknowledgement wakes the server and the sender, which would compete for CPU with listeners on the same machine
 * that have not read the signal yet. It is therefore delayed, except in a burst. Uses real time, so that tests need not
 * advance a clock.
 */
const ACK_DELAY_MS = 1;
const BURST_MS = 5;

interface ScriptCall {
  readonly what: string;
  readonly script: string;
  readonly args: readonly string[];
  readonly notAfterMs?: number | undefined;
}

/** All keys share one cluster slot, because a script matches signals against patterns. */
export class RedisSignalStore implements SignalStore {
  readonly address: ChannelSubscription;
  private readonly keys: readonly string[];
  private ranAtMs = -Infinity;

  constructor(
    private readonly link: RedisLink,
    prefix: string,
    private readonly clock: Clock,
    listener: MessageListener,
  ) {
    this.address = link.listen(listener);
    this.keys = keyFamily(link, `{${prefix}}:signals:1`);
  }

  /**
   * Renews the listener's lease, updates its subscriptions and forwards its acknowledgements, in one script call. The
   * header of `sync.lua` describes the order of the arguments and of the reply.
   */
  async sync({
    listener,
    leaseMs,
    fetchesUnacked,
    added,
    removed,
    acks,
  }: SyncRequest): Promise<SyncResponse> {
    const isAckOnly = acks.length > 0 && added.length === 0;
    // Outside a burst, other listeners on this machine get time to read the signal first (see `ACK_DELAY_MS`).
    if (isAckOnly && this.clock.now() - this.ranAtMs > BURST_MS) await realDelay(ACK_DELAY_MS);
    const { channel, mark } = this.address;
    const args = [listener, channel, mark, String(leaseMs), flag(fetchesUnacked), String(added.length)];
    for (const { name, maxRetained } of added) args.push(String(maxRetained), name);
    args.push(String(removed.length));
    for (const name of removed) args.push(name);
    for (const { id, to, text } of acks) args.push(id, to.channel, to.mark + text);
    const reply = await this.run({ what: 'wait for signals', script: scripts.sync, args });
    const [wasKnown, newFlags, envelopes, ...retainedByPattern] = reply as [
      number,
      string,
      string[],
      ...string[][],
    ];
    // `newFlags` has one digit for each added pattern, and `retainedByPattern` one list, in the order of `added`.
    const found = retainedByPattern.map((retained, index) => ({
      isNew: newFlags.charAt(index) === '1',
      retained,
    }));
    return { wasKnown: Number(wasKnown) === 1, envelopes, found };
  }

  async publish({
    id,
    names,
    envelope,
    isUnicast,
    isResend = false,
    retainMs,
    notAfterMs,
    ackTimeoutMs,
  }: PublishRequest): Promise<readonly string[]> {
    const args = [id, envelope, String(retainMs), flag(isUnicast), String(ackTimeoutMs)];
    args.push(flag(this.link.isDivided), String(MAX_UNACKED_BYTES), flag(isResend), ...names);
    return (await this.run({
      what: 'send a signal',
      script: scripts.publish,
      args,
      notAfterMs,
    })) as string[];
  }

  async claim(id: string, claimant: string): Promise<'mine' | 'gone' | 'nobody'> {
    const reply = Number(
      await this.run({ what: 'claim a signal', script: scripts.claim, args: [id, claimant] }),
    );
    if (reply < 0) return 'nobody';
    return reply === 1 ? 'mine' : 'gone';
  }

  close(): void {
    this.address.close();
  }

  private run({ what, script, args, notAfterMs }: ScriptCall): Promise<unknown> {
    this.ranAtMs = this.clock.now();
    return runInTime(this.link, { what, script, keys: this.keys, given: args }, notAfterMs);
  }
}

function flag(value: boolean): string {
  return value ? '1' : '0';
}
