import type { MemoryLink } from '../../../spi/server-link.js';
import { wallNowMs } from '../../wall-clock.js';
import { isNews, UNLISTED, type Answer, type Journal, type Mark, type Post } from '../../records/journal.js';

interface Log {
  no: number;
  base: string;
  tail: string;
}

/** Records in the memory of this process, shared by all who share its locks. */
export class MemoryJournal implements Journal {
  private readonly logs: Map<string, Log>;
  private readonly sinceMs: number;

  constructor(
    private readonly link: MemoryLink,
    prefix: string,
  ) {
    // the date when the clock of this server began, so that it goes on with that clock
    this.sinceMs = link.part('epoch', () => ({ ms: wallNowMs() - link.clock.now() })).ms;
    this.logs = link.part(`jobs:1:${prefix}`, () => new Map<string, Log>());
  }

  async exchange(post: Post | undefined, wanted: readonly Mark[] | 'all'): Promise<Answer> {
    const nowMs = Math.floor(this.sinceMs + this.link.clock.now());
    const marks = new Map((wanted === 'all' ? [] : wanted).map((mark) => [mark.log, mark]));
    if (post) {
      const { log: name, entry, known, base } = post;
      const log = this.logs.get(name) ?? { no: 0, base: '', tail: '' };
      this.logs.set(name, log);
      if (base !== undefined && log.no === known.no)
        Object.assign(log, { no: log.no + 1, base, tail: log.tail.slice(known.length) });
      log.tail += `${nowMs} ${entry}\n`;
      marks.set(name, known);
    }
    const names =
      wanted === 'all' ? [...this.logs.keys()].filter((name) => !name.startsWith(UNLISTED)) : marks.keys();
    const pages = [...names].flatMap((name) => {
      const log = this.logs.get(name);
      const mark = marks.get(name);
      if (!log || !isNews({ no: log.no, length: log.tail.length }, mark)) return [];
      return [{ log: name, ...log, base: log.no === mark?.no ? undefined : log.base || undefined }];
    });
    return { nowMs, pages };
  }
}
