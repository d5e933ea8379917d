import type { ActorEvent } from './actor-app.js';

/** One held lock, from its acquisition call to its end. */
export interface Holding {
  readonly actor: string;
  readonly key: string;
  readonly fence: bigint | undefined;
  readonly invMs: number;
  readonly retMs: number;
  readonly waitMs: number;
  readonly ttlMs: number;
  /** The grant and the renewals that the server confirmed. */
  readonly proofs: Proof[];
  readonly checks: { readonly atMs: number; readonly held: boolean }[];
  lost?: { readonly atMs: number; readonly reason: string };
  /** The number of `lost` events for it. */
  lossReports: number;
  releasingMs?: number;
  released?: { readonly retMs: number; readonly answer: boolean | string };
  /** When the actor was killed. */
  diedMs?: number;
}

export interface Proof {
  readonly sentMs: number;
  readonly heardMs: number;
  readonly ttlMs: number;
}

/** The earliest possible expiry according to the server's confirmations; Infinity if there are none. */
export function provenEndMs({ proofs }: Holding): number {
  return proofs.length === 0 ? Infinity : Math.max(...proofs.map(({ sentMs, ttlMs }) => sentMs + ttlMs));
}

/** Whether the server removed the lock before it could have expired, which no delay explains. */
export function wasRemovedEarly(holding: Holding): boolean {
  const { lost, released, proofs } = holding;
  const isGone = lost ? lost.reason === 'gone' : released?.answer === false;
  return isGone && proofs.length > 0 && (lost?.atMs ?? released?.retMs ?? Infinity) < provenEndMs(holding);
}

/** An acquisition that failed. */
export type Refusal = Extract<ActorEvent, { log: 'refused' }> & { readonly actor: string };

/** An interval in which the scenario paused or blocked an actor. */
export interface Pause {
  readonly actor: string;
  readonly fromMs: number;
  toMs: number;
}

/** The events of all actors in one run. */
export class History {
  readonly holdings = new Map<string, Holding>();
  readonly refusals: Refusal[] = [];
  readonly pauses: Pause[] = [];
  readonly unhandled: string[] = [];
  readonly warnings: string[] = [];
  /** Writes that the resource accepted. */
  readonly writes: { readonly actor: string; readonly accepted: boolean; readonly atMs: number }[] = [];
  private readonly byFence = new Map<string, Holding>();
  /** Proofs that were reported before their grant. */
  private readonly early = new Map<string, Proof[]>();
  private readonly calling = new Map<string, string>();
  /** The kill time of each actor. */
  private readonly dead = new Map<string, number>();

  constructor(
    /** The run's key prefix, which filters out late events of other runs. */
    private readonly stem: string,
    private readonly prefix: string,
  ) {}

  get all(): Holding[] {
    return [...this.holdings.values()];
  }

  /** The warnings that a fencing token of this run went backwards. */
  get regressionWarnings(): string[] {
    return this.warnings.filter((text) => text.includes('went backwards') && text.includes(this.stem));
  }

  record(actor: string, line: ActorEvent): void {
    if (line.log === 'unhandled') return void this.unhandled.push(`${actor}: ${line.text}`);
    if (line.log === 'warning') return void this.warnings.push(line.text);
    if ('key' in line && !line.key.replace(`${this.prefix}:`, '').startsWith(this.stem)) return;
    if (line.log === 'granted') return this.grant(actor, line);
    if (line.log === 'proof') return this.prove(line);
    if (line.log === 'loss-event') return this.countLoss(actor, line.key, BigInt(line.fence));
    // An event may arrive after its actor was killed.
    if (line.log === 'calling') return void (this.dead.has(actor) || this.calling.set(line.id, actor));
    if (line.log === 'refused') {
      this.calling.delete(line.id);
      return void this.refusals.push({ ...line, actor });
    }
    if (!('id' in line)) return;
    const holding = this.holdings.get(line.id);
    if (!holding) return;
    if (line.log === 'lost') holding.lost = line;
    if (line.log === 'checked') holding.checks.push(line);
    if (line.log === 'releasing') holding.releasingMs = line.atMs;
    if (line.log === 'released') holding.released = line;
    if (line.log === 'wrote') this.writes.push({ ...line, actor });
  }

  died(actor: string, atMs: number): void {
    if (!this.dead.has(actor)) this.dead.set(actor, atMs);
    for (const holding of this.holdings.values())
      if (holding.actor === actor && !holding.released) holding.diedMs ??= atMs;
    for (const [id, caller] of this.calling) if (caller === actor) this.calling.delete(id);
  }

  /** Calls that never settled. */
  get unsettled(): string[] {
    return [...this.calling].map(([id, actor]) => `${id} of ${actor}`);
  }

  private grant(actor: string, line: Extract<ActorEvent, { log: 'granted' }>): void {
    this.calling.delete(line.id);
    const fence = line.fence === undefined ? undefined : BigInt(line.fence);
    const name = `${line.key}#${fence}`;
    const holding: Holding = {
      ...line,
      actor,
      fence,
      proofs: this.early.get(name) ?? [],
      checks: [],
      lossReports: 0,
    };
    const diedMs = this.dead.get(actor);
    if (diedMs !== undefined) holding.diedMs = diedMs;
    this.early.delete(name);
    this.holdings.set(line.id, holding);
    this.byFence.set(name, holding);
  }

  private countLoss(actor: string, key: string, fence: bigint): void {
    // A server that was wiped may issue a fencing token again.
    const matches = this.all.filter((one) => one.actor === actor && one.key === key && one.fence === fence);
    const holding = matches.find(({ lossReports }) => lossReports === 0) ?? matches[0];
    if (holding) holding.lossReports++;
  }

  private prove({ key, fence, sentMs, heardMs, ttlMs }: Extract<ActorEvent, { log: 'proof' }>): void {
    const name = `${key.replace(`${this.prefix}:`, '')}#${fence}`;
    const proof = { sentMs, heardMs, ttlMs };
    const holding = this.byFence.get(name);
    if (holding) return void holding.proofs.push(proof);
    this.early.set(name, [...(this.early.get(name) ?? []), proof]);
  }
}
