/** The precedence of schedules, as in the section "Schedule changes" of docs/rare-cases/jobs.md. */
import type { Schedule } from './calendar.js';
import type { Timeline } from './timeline.js';

/** Tells a timeline which schedule is in force, as instances come and go and users change it. */
export class ScheduleRules {
  /** The schedule of each live instance, oldest first. */
  readonly declared = new Map<string, Schedule>();
  override: Schedule | undefined;
  /** The instance whose change with `register` or `setTime` is in force. */
  private setter: string | undefined;
  private isSetterOutdated = false;
  /** The latest definition of a stored job, and the schedule that its period was last counted for. */
  private stored: Schedule | undefined;
  private storedInForce: Schedule | undefined;

  constructor(readonly timeline: Timeline) {}

  /** Whether another instance's schedule comes into force at some point of the next failover time. */
  get isUnsettled(): boolean {
    return this.timeline.candidates.length > 1;
  }

  onStart(instance: string, schedule: Schedule): void {
    this.declared.set(instance, schedule);
    this.isSetterOutdated = true;
    this.update(this.setter === undefined ? [] : this.timeline.candidates);
  }

  onChange(instance: string, schedule: Schedule): void {
    if (!this.declared.has(instance)) this.isSetterOutdated = true;
    this.declared.set(instance, schedule);
    const { candidates } = this.timeline;
    if (this.override || candidates.includes(schedule)) return this.update(candidates);
    this.setter = instance;
    this.isSetterOutdated = false;
    this.update([]);
  }

  onExit(...instances: readonly string[]): void {
    // an instance that drains for longer than the others is the newest for that time
    const others = instances.length > 1 && !this.override ? [...this.declared.values()] : [];
    for (const instance of instances) this.declared.delete(instance);
    this.update([...this.timeline.candidates, ...others]);
  }

  onSchedule(schedule: Schedule): void {
    this.stored = schedule;
    this.update([]);
  }

  onReschedule(schedule: Schedule | undefined): void {
    const isReset = !schedule && this.override !== undefined;
    this.override = schedule;
    this.setter = undefined;
    // after a reset, an older instance's schedule may apply for one heartbeat
    this.update(isReset ? [...this.declared.values()] : []);
  }

  onRemove(): void {
    this.declared.clear();
    this.override = this.setter = this.stored = this.storedInForce = undefined;
    this.timeline.remove(Date.now());
  }

  /** Call when the failover time has passed. */
  settle(): void {
    const { setter, declared } = this;
    const isReplaced = this.expected !== (setter === undefined ? undefined : declared.get(setter));
    if (isReplaced) this.setter = undefined;
    this.update([]);
  }

  private get expected(): Schedule | undefined {
    const { setter, declared } = this;
    const set = setter === undefined || this.isSetterOutdated ? undefined : declared.get(setter);
    return this.override ?? this.stored ?? set ?? [...declared.values()].at(-1);
  }

  private update(alternatives: readonly Schedule[]): void {
    const { expected, timeline } = this;
    const nowMs = Date.now();
    if (!this.stored || !expected) {
      if (timeline.spec.kind !== 'stored')
        timeline.follow(nowMs, ...alternatives, ...(expected ? [expected] : []));
    } else if (expected !== this.storedInForce) {
      this.storedInForce = expected;
      timeline.follow(nowMs, 'everyMs' in expected ? { ...expected, originMs: nowMs } : expected);
    }
  }
}
