/** The gauge of leadership. */
import type { Attributes, Meter } from '@opentelemetry/api';
import type { LockEvent } from '../../core/telemetry/events.js';
import { BoundedLabel } from './bounded-label.js';
import { observeGauges } from './instruments.js';

const MAX_GROUPS = 1_000;
const GAUGES = {
  leader: {
    name: 'interlock.leader',
    unit: '{leader}',
    description: 'Whether this instance leads the group',
  },
};

/** Every candidate reports, so that one rule finds any group without a leader, also one that never had one. */
export class LeaderMetrics {
  private readonly names = new BoundedLabel(MAX_GROUPS);
  private readonly led = new Set<string>();
  readonly stop: () => void;

  /** @param candidateGroups called at each collection */
  constructor(meter: Meter, base: Attributes, candidateGroups: () => readonly string[]) {
    this.stop = observeGauges(meter, GAUGES, (report) => {
      for (const group of new Set([...candidateGroups(), ...this.led]))
        report('leader', this.led.has(group) ? 1 : 0, { ...base, 'interlock.group': this.names.of(group) });
    });
  }

  count(event: LockEvent): void {
    if (event.type === 'elected') this.led.add(event.group);
    else if (event.type === 'deposed') this.led.delete(event.group);
  }
}
