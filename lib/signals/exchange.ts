import { randomBytes } from 'node:crypto';
import { RootClock } from '../common/root-clock.js';
import type { ServerAccess } from '../core/server-access.js';
import { LockUnavailableError } from '../common/errors.js';
import type { MessageListener } from '../spi/server-link.js';
import { Attendance } from './attendance.js';
import { Crowd, type Waiting } from './crowd.js';
import { Dispatch, type Outgoing } from './dispatch.js';
import type { Step } from './inbox.js';
import { readAnswer } from './letter.js';
import { KINDS, openServer } from './open-server.js';
import type { SignalServer } from './signal-server.js';
import { waitFor, type Signal, type WaitTerms } from './wait.js';

/** However short the leases of locks are: a listener that is forgotten has missed something. */
const SHORTEST_LEASE_MS = 1_000;

/** All signals of one service: who waits here, and what is sent from here. */
export class Exchange {
  private readonly crowd = new Crowd();
  private readonly attendance: Attendance;
  private readonly dispatch: Dispatch;
  private opening: Promise<SignalServer> | undefined;
  private closing: Promise<void> | undefined;
  private isClosed = false;

  constructor(private readonly access: ServerAccess) {
    const { clock, ttlMs, callTimeoutMs } = access.settings;
    const time = new RootClock(clock);
    const ask = <T>(what: string, step: Step<T>): Promise<T> => this.ask(what, step);
    const leaseMs = Math.max(ttlMs, SHORTEST_LEASE_MS);
    const listener = randomBytes(12).toString('base64url');
    this.attendance = new Attendance(listener, this.crowd, ask, time, leaseMs);
    this.dispatch = new Dispatch(ask, time, callTimeoutMs);
  }

  /** @throws LockConfigurationError when there are no signals on the server of the locks */
  async open(): Promise<void> {
    await this.server();
  }

  /** @throws at once, when the signal has aborted or the application is closing */
  wait(patterns: readonly string[], needsAll: boolean, terms: WaitTerms): Promise<readonly Signal[]> {
    if (terms.signal?.aborted) throw terms.signal.reason;
    this.assertOpen();
    return waitFor(patterns, needsAll, terms, this.attendance, this.access.settings.clock);
  }

  /** Until {@link leave}. */
  join(one: Waiting): void {
    this.attendance.join(one);
  }

  leave(one: Waiting): void {
    this.attendance.leave(one);
  }

  toAll(signal: Outgoing): Promise<number> {
    return this.dispatch.toAll(signal).finally(() => this.hangUp());
  }

  toOne(signal: Outgoing): Promise<boolean> {
    return this.dispatch.toOne(signal).finally(() => this.hangUp());
  }

  /** Ends all waits, and leaves nothing on the server. Signals can still be sent. */
  close(): Promise<void> {
    return (this.closing ??= this.closeNow());
  }

  private async closeNow(): Promise<void> {
    for (const one of this.crowd.everybody()) {
      one.fail(closed());
      this.attendance.leave(one);
    }
    await this.attendance.close();
    this.isClosed = true;
    this.hangUp();
  }

  /** After the end nothing of ours stays with the server, which may serve others for long. */
  private hangUp(): void {
    if (!this.isClosed || !this.dispatch.isIdle) return;
    this.opening?.then(
      (server) => server.close(),
      () => undefined,
    );
    // whoever still sends something opens it for that long
    this.opening = undefined;
  }

  private assertOpen(): void {
    if (this.closing) throw closed();
  }

  private async ask<T>(what: string, step: Step<T>): Promise<T> {
    const server = await this.server();
    return this.access.ask(what, () => step(server));
  }

  private server(): Promise<SignalServer> {
    this.opening ??= this.connect().catch((error: unknown) => {
      // the next one tries again
      this.opening = undefined;
      throw error;
    });
    return this.opening;
  }

  private async connect(): Promise<SignalServer> {
    const { prefix, clock } = this.access.settings;
    const link = await this.access.link('Signals', KINDS);
    const mail: MessageListener = {
      receive: (text) => {
        const answer = readAnswer(text);
        if (answer) this.dispatch.receive(answer);
        else this.attendance.receive(text);
      },
      missed: () => this.attendance.missed(),
    };
    return openServer(link, prefix, clock, mail);
  }
}

function closed(): LockUnavailableError {
  return new LockUnavailableError('Cannot wait for signals: the application is shutting down.');
}
