import type { Clock } from '../common/clock.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { Gate } from './gate.js';
import type { Calls, Outcome } from './outcome.js';

/** Of a server whose backend does not say how many steps it takes side by side. */
const USUAL_ROOM = 256;

/** One gate before each server behind the locks of one service. */
export class Gates {
  private readonly byServer = new Map<unknown, Gate>();

  /** @param onCrowd told of steps that wait to be sent, at each doubling */
  constructor(
    private readonly clock: Clock,
    private readonly backend: LockBackend,
    private readonly calls: Calls,
    private readonly onCrowd: (waiting: number, room: number) => void,
  ) {}

  /** How many steps wait to be sent. */
  get waiting(): number {
    let waiting = 0;
    for (const gate of this.byServer.values()) waiting += gate.waiting;
    return waiting;
  }

  /** The one before the server of a key. */
  of(key: string): Gate {
    const server = this.backend.serverOf?.(key);
    let gate = this.byServer.get(server);
    if (!gate) {
      const { remote, sideBySide = remote ? USUAL_ROOM : Infinity } = this.backend.traits;
      gate = new Gate(this.clock, sideBySide, this.calls.limitMs, this.onCrowd);
      this.byServer.set(server, gate);
    }
    return gate;
  }

  /** A step that ends something, for those who wait for what comes of it. Never rejects. */
  outcome<T>(key: string, send: () => Promise<T>): Promise<Outcome<T>> {
    const gate = this.of(key);
    return new Promise((resolve) => {
      const onOutcome = (outcome: Outcome<T>): void => {
        gate.leave(outcome);
        resolve(outcome);
      };
      const go = (nowMs: number): void => this.calls.make({ send, onOutcome }, nowMs);
      gate.enter({ go, giveUp: resolve }, true, this.clock.now());
    });
  }

  close(): void {
    for (const gate of this.byServer.values()) gate.close();
  }
}
