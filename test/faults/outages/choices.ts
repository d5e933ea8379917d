import { createHash } from 'node:crypto';
import { Random } from '../../models/simulator/random.js';

/** The random choices of one loop. Each loop has its own sequence, so the timing of others does not change it. */
export class Choices extends Random {
  constructor(seed: number, loop: string) {
    super(createHash('sha256').update(`${seed} ${loop}`).digest().readUInt32BE());
  }

  /** A log-uniform duration, so that each order of magnitude is equally likely. */
  ms(min: number, max: number): number {
    return Math.round(min * (max / min) ** this.next());
  }
}
