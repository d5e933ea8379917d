/** The `lock` command: holds a lock until it is interrupted, or while the user's command runs. */
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { unlessAborted } from '../../common/async/abort.js';
import {
  LockConfigurationError,
  LockKeyError,
  LockTimeoutError,
  quote,
  type LossReason,
} from '../../common/errors/errors.js';
import { systemClock } from '../../common/time/clock.js';
import { describeHolder } from '../../core/holders/holder-text.js';
import { DEFAULT_TTL_MS } from '../../core/input/options.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { describeLoss } from '../../core/lease/loss-text.js';
import { Locks } from '../../core/locks.js';
import type { LockEvent } from '../../core/telemetry/events.js';
import { ChildCommand, KILL_AFTER_MS } from '../child-command.js';
import { msText, type CommandIo, type Terminal } from '../command-io.js';
import { underPrefix, UsageError, type CommandCall } from '../command-line.js';
import { isStorageMissing, withHints } from '../error-hints.js';
import { watchExpiry } from '../expiry-watch.js';
import { backendAt } from '../lock-url.js';

/** `EX_TEMPFAIL` of sysexits.h. */
const NOT_ACQUIRED = 75;
/** Each of these would otherwise end this process, and leave the command running without the lock. */
const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const;
const KEEP_ALIVE_MS = 3_600_000;

export class LockCommand {
  private readonly key: string;
  private readonly child: ChildCommand | undefined;
  /** Ends the wait, or a hold without a command. */
  private readonly interruption = new AbortController();
  private isWaiting = true;
  private isLost = false;
  private hasReceivedSigint = false;
  /** Whether the command was stopped because renewals failed. It then counts as failed, even if they resume. */
  private wasCutShort = false;
  private lastWarning: string | undefined;

  constructor(
    private readonly call: CommandCall,
    private readonly io: CommandIo,
    private readonly environment: Terminal['environment'],
  ) {
    this.key = call.subject ?? '';
    this.child = call.childCommand && new ChildCommand(call.childCommand, io);
  }

  /** @returns the exit code */
  async run(): Promise<number> {
    // Before the driver loads, because PID 1 of a container drops a signal that has no handler.
    const handlers = this.signalHandlers();
    for (const [signal, handler] of handlers) process.on(signal, handler);
    // Neither signal handlers nor renewals keep a process alive.
    const keepAlive = setInterval(() => undefined, KEEP_ALIVE_MS);
    let locks: Locks | undefined;
    let lease: Lease | undefined;
    try {
      locks = await this.open();
      lease = await this.acquire(locks);
      if (!lease) return NOT_ACQUIRED;
      const code = await this.hold(lease);
      await this.release(lease);
      return this.isLost || this.wasCutShort ? 1 : code;
    } finally {
      await locks?.stop();
      clearInterval(keepAlive);
      for (const [signal, handler] of handlers) process.off(signal, handler);
      // After Ctrl+C, bash continues its script unless the program has died of SIGINT. Exit code 130 is not enough.
      const wasInterrupted = lease ? this.child?.wasInterrupted : this.hasReceivedSigint;
      if (wasInterrupted) process.once('exit', () => process.kill(process.pid, 'SIGINT'));
    }
  }

  private signalHandlers(): ReadonlyMap<NodeJS.Signals, () => void> {
    const handlers = new Map<NodeJS.Signals, () => void>();
    for (const signal of STOP_SIGNALS) {
      handlers.set(signal, () => {
        this.hasReceivedSigint ||= signal === 'SIGINT';
        this.interruption.abort(new Error(`${signal} ended the wait for ${quote(this.key)}.`));
        this.child?.stop(signal);
      });
    }
    handlers.set('SIGWINCH', () => this.child?.send('SIGWINCH'));
    handlers.set('SIGTSTP', () =>
      this.io.note('A suspended process cannot renew its lock. To stop, press Ctrl+C.'),
    );
    return handlers;
  }

  /** Keeps an application's timeouts and identity. The host name tells containers apart, whose process IDs are equal. */
  private async open(): Promise<Locks> {
    const { url, storage, create, prefix, ttlMs } = this.call;
    const locks = new Locks(await backendAt(url, storage, { create, locksUserKeys: true }), {
      prefix,
      ...(ttlMs !== undefined && { ttl: ttlMs }),
    });
    locks.events$.subscribe((event) => this.onEvent(event, locks));
    return locks;
  }

  /** @returns undefined if the lock was not acquired, after printing the reason */
  private async acquire(locks: Locks): Promise<Lease | undefined> {
    const { signal } = this.interruption;
    try {
      // Otherwise the time to connect would count towards --wait.
      await unlessAborted(signal, locks.start());
      const lease = await locks.acquire(this.key, { wait: this.call.waitMs, signal });
      // A signal that arrives together with the grant is delivered after it. Stopping the service releases the lock.
      await nextTurn();
      signal.throwIfAborted();
      lease.assertHeld();
      return lease;
    } catch (error) {
      if (error instanceof LockConfigurationError) throw error;
      if (error instanceof LockKeyError) throw new UsageError(error.message);
      this.io.note(this.failureText(error));
      return undefined;
    } finally {
      this.isWaiting = false;
    }
  }

  private async hold(lease: Lease): Promise<number> {
    const { call, child, interruption } = this;
    const hint = child || call.forMs !== undefined ? '' : ' Press Ctrl+C to release it.';
    this.io.note(`Holding ${quote(this.key)} ${underPrefix(call)}, with fence ${lease.fence}.${hint}`);
    if (child) return this.runChild(child, lease);
    const limit = call.forMs === undefined ? undefined : setTimeout(() => interruption.abort(), call.forMs);
    if (!interruption.signal.aborted) await once(interruption.signal, 'abort');
    clearTimeout(limit);
    return 0;
  }

  /** While renewals fail, the command gets its time to stop before the lease ends and the next holder starts. */
  private async runChild(child: ChildCommand, lease: Lease): Promise<number> {
    const leadMs = Math.min(KILL_AFTER_MS, (this.call.ttlMs ?? DEFAULT_TTL_MS) / 3);
    const watch = watchExpiry(lease, leadMs, systemClock, () => this.onExpiring(child, lease));
    try {
      return await child.run({ ...this.environment, INTERLOCK_FENCE: String(lease.fence) });
    } finally {
      watch.clear();
    }
  }

  private async release(lease: Lease): Promise<void> {
    // Printed first, so that it precedes the output of the next holder.
    if (!this.isLost) this.io.note(`Releasing ${quote(this.key)}.`);
    try {
      if (!(await lease.release())) this.onLoss('gone');
    } catch (error) {
      // The work has run under the lock, so its exit code stands.
      this.io.note(withHints(error));
    }
  }

  private onEvent(event: LockEvent, locks: Locks): void {
    if (event.type === 'waiting') void this.noteHolders(locks);
    else if (event.type === 'lost' && !this.isWaiting && event.reason !== 'shutdown')
      this.onLoss(event.reason);
    else if (event.type === 'backend-error') this.warn(withHints(event.error));
    else if (event.type === 'node-down') this.warn(`${event.node} is down: ${withHints(event.error)}`);
  }

  private onExpiring(child: ChildCommand, { expiresInMs }: Lease): void {
    if (this.isLost) return;
    this.wasCutShort = true;
    this.io.note(
      `Stopping the command: the lock ${quote(this.key)} expires in ${msText(expiresInMs)}, because no renewal was confirmed.`,
    );
    child.terminate();
  }

  private onLoss(reason: LossReason): void {
    if (this.isLost) return;
    this.isLost = true;
    this.child?.terminate();
    this.interruption.abort();
    this.io.note(
      `Lost the lock ${quote(this.key)}: ${describeLoss(reason)}. Another process may hold it now.`,
    );
  }

  private warn(text: string): void {
    if (text !== this.lastWarning) this.io.note(text);
    this.lastWarning = text;
  }

  private async noteHolders(locks: Locks): Promise<void> {
    // The wait goes on even if its holders cannot be read.
    const lock = await locks.inspect(this.key).catch(() => null);
    const holders = lock?.holders.map(({ owner, details }) => describeHolder(owner, details)).join(', ');
    if (this.isWaiting)
      this.io.note(`Waiting for ${quote(this.key)}${holders ? `, which is held by ${holders}` : ''}.`);
  }

  private failureText(error: unknown): string {
    if (error instanceof LockTimeoutError) {
      const { holder, holderDetails } = error;
      const state = holder === undefined ? 'busy' : `held by ${describeHolder(holder, holderDetails)}`;
      return `Could not lock ${quote(this.key)}: it is ${state}. Try again, or increase --wait.`;
    }
    const canCreate = !this.call.create && isStorageMissing(error);
    return `${withHints(error)}${canCreate ? ' On a first deployment, pass --create.' : ''}`;
  }
}
