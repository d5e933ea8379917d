import { setTimeout as sleep } from 'node:timers/promises';
import type { Clock } from '../../../common/clock.js';
import type { ChannelSubscription, MessageListener, RedisLink } from '../../../spi/server-link.js';
import { scripts } from './scripts.generated.js';
import {
  MOST_OWED_BYTES,
  type Posting,
  type Reception,
  type SignalServer,
  type Visit,
} from '../../signal-server.js';

/**
 * An answer wakes the server and the sender, who would take the cores from listeners on the same machine that have not read the
 * signal yet. So it lets these go first, unless it is one of a series. In real time: no test should have to move a clock for it.
 */
const GIVE_WAY_MS = 1;
const SERIES_MS = 5;

interface Run {
  readonly what: string;
  readonly script: string;
  readonly given: readonly string[];
  readonly tells?: boolean;
}

/** Signals on Redis. All that they keep shares a slot, because a signal and a pattern have to find each other. */
export class RedisSignals implements SignalServer {
  readonly address: ChannelSubscription;
  private readonly keys: readonly string[];
  private ranAtMs = -Infinity;

  constructor(
    private readonly link: RedisLink,
    prefix: string,
    private readonly clock: Clock,
    mail: MessageListener,
  ) {
    this.address = link.listen(mail);
    this.keys = [`{${prefix}}:signals:1`];
  }

  async visit({ listener, leaseMs, wantsLetters, looks, left, answers }: Visit): Promise<Reception> {
    const isAnswerAlone = answers.length > 0 && looks.length === 0;
    if (isAnswerAlone && this.clock.now() - this.ranAtMs > SERIES_MS) await sleep(GIVE_WAY_MS);
    const { channel, mark } = this.address;
    const given = [listener, channel, mark, String(leaseMs), flag(wantsLetters), String(looks.length)];
    for (const { name, most } of looks) given.push(String(most), name);
    given.push(String(left.length));
    for (const name of left) given.push(name);
    for (const { id, to, text } of answers) given.push(id, to.channel, to.mark + text);
    const reply = await this.run({ what: 'wait for signals', script: scripts.attend, given });
    const [wasKnown, news, letters, ...kept] = reply as [number, string, string[], ...string[][]];
    const found = kept.map((some, index) => ({ isNew: news.charAt(index) === '1', kept: some }));
    return { wasKnown: Number(wasKnown) === 1, letters, found };
  }

  async post({ id, names, letter, isForOne, rememberMs, patienceMs }: Posting): Promise<readonly string[]> {
    const given = [id, letter, String(rememberMs), flag(isForOne), String(patienceMs)];
    given.push(flag(this.link.isDivided), String(MOST_OWED_BYTES), ...names);
    return (await this.run({ what: 'send a signal', script: scripts.post, given, tells: true })) as string[];
  }

  async take(id: string, taker: string): Promise<'mine' | 'gone' | 'nobody'> {
    const reply = Number(
      await this.run({ what: 'claim a signal', script: scripts.take, given: [id, taker] }),
    );
    if (reply < 0) return 'nobody';
    return reply === 1 ? 'mine' : 'gone';
  }

  close(): void {
    this.address.close();
  }

  private run({ what, script, given, tells = false }: Run): Promise<unknown> {
    this.ranAtMs = this.clock.now();
    return this.link.run({ what, script, keys: this.keys, given, tells });
  }
}

function flag(isSo: boolean): string {
  return isSo ? '1' : '0';
}
