import { nextTick, setImmediate } from '../../../common/async/native-scheduling.js';

const BATCH_SIZE = 16;

interface Corkable {
  cork(): void;
  uncork(): void;
}

/**
 * Saves system calls, which dominate the cost of a command. The commands of a period go in batches small enough
 * that the server executes one while the next is written.
 */
export class WriteBatcher {
  private writes = 0;
  private corked: Corkable | undefined;

  /**
   * @param period a `turn` of the event loop also combines the commands of different HTTP requests. A user-supplied
   * client needs `tick`, because its other commands would wait too.
   */
  constructor(private readonly period: 'tick' | 'turn') {}

  /** Call before writing a command that may wait for the end of the period. */
  add(stream: Corkable): void {
    if (++this.writes === 1) {
      if (this.period === 'tick') nextTick(this.endPeriod);
      else setImmediate(this.endPeriod);
    }
    if (this.writes % BATCH_SIZE === 0) this.flush();
    if (this.corked) return;
    this.corked = stream;
    stream.cork();
  }

  /** Writes the waiting commands. The next command is then written immediately, unless it is added. */
  flush(): void {
    const { corked } = this;
    this.corked = undefined;
    corked?.uncork();
  }

  private readonly endPeriod = (): void => {
    this.writes = 0;
    this.flush();
  };
}
