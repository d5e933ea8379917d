import type { RedisLink } from '../../../spi/server-link.js';
import {
  KEPT_MS,
  type Answer,
  type Journal,
  type Mark,
  type Page,
  type Post,
} from '../../records/journal.js';
import { scripts } from './scripts.generated.js';

/** Records on one Redis, on the primary that Sentinels name, or in one slot of a cluster. */
export class RedisJournal implements Journal {
  private readonly key: string;

  constructor(
    private readonly link: RedisLink,
    prefix: string,
  ) {
    // no lock is called so: theirs have a colon inside of the braces
    this.key = `{${prefix}}:jobs:1`;
  }

  async exchange(post: Post | undefined, wanted: readonly Mark[] | 'all'): Promise<Answer> {
    const added = post ? [post.log, post.entry, post.base ?? ''] : ['', '', ''];
    const marks = [...(post ? [post.known] : []), ...(wanted === 'all' ? [] : wanted)];
    const known = marks.flatMap(({ log, no, length }) => [log, String(no), String(length)]);
    const [nowMs, ...parts] = (await this.link.run({
      what: post ? 'record a job' : 'read the job records',
      script: scripts.exchange,
      keys: [this.key],
      given: [String(KEPT_MS), ...added, ...(wanted === 'all' ? ['*'] : known)],
    })) as [string, ...string[]];
    const pages: Page[] = [];
    for (let at = 0; at < parts.length; at += 4) {
      const [log = '', no = '', base, tail = ''] = parts.slice(at, at + 4);
      pages.push({ log, no: Number(no), base: base || undefined, tail });
    }
    return { nowMs: Number(nowMs), pages };
  }
}
