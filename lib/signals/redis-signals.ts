import type { Letterbox, Mail, RedisLink } from '../seam/server-link.js';
import { scripts } from './redis/scripts.generated.js';
import {
  MOST_OWED_BYTES,
  type Posting,
  type Reception,
  type SignalServer,
  type Visit,
} from './signal-server.js';

interface Run {
  readonly what: string;
  readonly script: string;
  readonly given: readonly (string | number)[];
  readonly tells?: boolean;
}

/** Signals on Redis. All that they keep shares a slot, because a signal and a pattern have to find each other. */
export class RedisSignals implements SignalServer {
  readonly address: Letterbox;
  private readonly keys: readonly string[];

  constructor(
    private readonly link: RedisLink,
    prefix: string,
    mail: Mail,
  ) {
    this.address = link.listen(mail);
    this.keys = [`{${prefix}}:signals:1`];
  }

  async visit({ listener, leaseMs, wantsLetters, looks, left, answers }: Visit): Promise<Reception> {
    const { channel, mark } = this.address;
    const reply = await this.run({
      what: 'wait for signals',
      script: scripts.attend,
      given: [
        listener,
        channel,
        mark,
        leaseMs,
        wantsLetters ? 1 : 0,
        looks.length,
        ...looks.flatMap(({ name, most }) => [most, name]),
        left.length,
        ...left,
        ...answers.flatMap(({ id, to, text }) => [id, to.channel, to.mark + text]),
      ],
    });
    const [wasKnown, news, letters, ...kept] = reply as [number, string, string[], ...string[][]];
    const found = kept.map((some, index) => ({ isNew: news.charAt(index) === '1', kept: some }));
    return { wasKnown: Number(wasKnown) === 1, letters, found };
  }

  async post({ id, names, letter, isForOne, rememberMs, patienceMs }: Posting): Promise<readonly string[]> {
    const flags = [rememberMs, isForOne ? 1 : 0, patienceMs, this.link.isDivided ? 1 : 0, MOST_OWED_BYTES];
    const given = [id, letter, ...flags, ...names];
    return (await this.run({ what: 'send a signal', script: scripts.post, given, tells: true })) as string[];
  }

  async take(id: string, taker: string): Promise<'mine' | 'gone' | 'nobody'> {
    const reply = Number(await this.run({ what: 'take a signal', script: scripts.take, given: [id, taker] }));
    if (reply < 0) return 'nobody';
    return reply === 1 ? 'mine' : 'gone';
  }

  close(): void {
    this.address.close();
  }

  private run({ what, script, given, tells = false }: Run): Promise<unknown> {
    return this.link.run({ what, script, keys: this.keys, given: given.map(String), tells });
  }
}
