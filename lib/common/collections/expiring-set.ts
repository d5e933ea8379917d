/**
 * A set of recently added strings with bounded memory and constant-time operations. Keeps two generations and drops the
 * older one when the younger one expires or is full.
 */
export class ExpiringSet {
  private young = new Set<string>();
  private old = new Set<string>();
  private rotatedAtMs = -Infinity;

  /**
   * @param keepMs entries are retained for at least this long, and at most twice as long
   * @param generationSize entries per generation; beyond that, entries are dropped early
   */
  constructor(
    private readonly keepMs: number,
    private readonly generationSize: number,
  ) {}

  get size(): number {
    return this.young.size + this.old.size;
  }

  add(name: string, nowMs: number): void {
    this.expire(nowMs);
    if (this.young.size >= this.generationSize) this.rotate(nowMs);
    this.young.add(name);
  }

  has(name: string, nowMs: number): boolean {
    this.expire(nowMs);
    return this.young.has(name) || this.old.has(name);
  }

  private expire(nowMs: number): void {
    const ageMs = nowMs - this.rotatedAtMs;
    if (ageMs < this.keepMs) return;
    this.rotate(nowMs);
    if (ageMs >= 2 * this.keepMs) this.old.clear();
  }

  private rotate(nowMs: number): void {
    this.old = this.young;
    this.young = new Set();
    this.rotatedAtMs = nowMs;
  }
}
