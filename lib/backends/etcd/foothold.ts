import type { Claim } from '../../spi/lock-backend.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';
import type { Look } from './lines.js';
import type { Parting } from './parting.js';
import type { StakeHost } from './stake-host.js';

/**
 * The entry of one claim: how it is made and removed, also when answers are lost.
 *
 * Names are used again, and a request may arrive late. So an entry is removed by one of its revisions, or else its name is
 * never given to anybody again.
 */
export class Foothold {
  /** Undefined while there is none that we know of. It may be one that another client made. */
  entry: Entry | undefined;
  /** What it joins by, without the path of the line. */
  private name: string | undefined;
  /** Something was sent by that name of which the end is not known. */
  private isInDoubt = false;
  /** How many claims are on their way. */
  private underWay = 0;
  /** The revision of the gate by which a claim went whose answer was lost. */
  private lostAt: string | undefined;

  constructor(
    private readonly key: string,
    private readonly host: StakeHost,
  ) {}

  /** Something of it may be on the servers. */
  get mayBeThere(): boolean {
    return this.entry !== undefined || !this.isSettled;
  }

  /** All that was sent for it has been answered. */
  get isSettled(): boolean {
    return this.underWay === 0 && !this.isInDoubt;
  }

  /** Undefined when it has to be tried again. */
  async join(claim: Claim, lease: Lease, onlyIfEmpty: boolean, parting?: Parting): Promise<Look | undefined> {
    const { lines, gate, pool } = this.host;
    const { revision } = gate;
    const name = lines.names.of(this.key, (this.name ??= pool.take(this.key)));
    this.underWay++;
    try {
      const look = await lines.join(claim, name, lease, onlyIfEmpty, parting?.entry);
      // another try may know better than one in vain
      if (!look) return undefined;
      if (look.isNew) parting?.done();
      if (look.line.some((entry) => entry.name === name && entry.owner !== claim.owner)) {
        // A restore brought back an earlier entry of this name.
        this.name = undefined;
        return undefined;
      }
      const [first, twin] = look.line.filter(({ owner }) => owner === claim.owner);
      this.entry = first;
      if (twin?.name !== name) return look;
      // the owner was there already, by another client
      this.isInDoubt = true;
      await lines.remove(twin);
      return undefined;
    } catch (error) {
      if (!EtcdFailure.of(error).isDenied) {
        this.lostAt = revision;
        this.isInDoubt = true;
        parting?.lose(error);
      }
      throw error;
    } finally {
      this.underWay--;
    }
  }

  /** True when something was there. */
  async remove(): Promise<boolean> {
    const { entry, name } = this;
    const { gate, lines } = this.host;
    if (!this.isSettled && name !== undefined) {
      this.isInDoubt = true;
      // else a claim that was sent may still be carried out
      if (this.underWay > 0 || this.lostAt === gate.revision) await gate.change();
      const own = { name: lines.names.of(this.key, name) };
      if (!entry || entry.name === own.name) return lines.remove(own, entry?.lease);
      await lines.remove(own);
    }
    if (!entry || !(await lines.removeOwn(entry))) return false;
    this.vacate(entry);
    return true;
  }

  /** @param removed what the servers say has gone; without it, it never joined */
  vacate(removed?: Entry): void {
    const { name } = this;
    if (name === undefined || !this.isSettled || this.entry?.created !== removed?.created) return;
    this.name = undefined;
    this.host.pool.giveBack(this.key, name);
  }
}
