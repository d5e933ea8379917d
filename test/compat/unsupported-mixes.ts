/** The combinations of two loaded releases that have never worked, and that `one-process.spec.ts` leaves out. */

const CAPABILITIES = [
  'context',
  'backend',
  'injection',
  'locked',
  'atMost',
  'holdUntil',
  'strict',
  'storedJobs',
  'interceptor',
  'leadership',
  'leaderGuard',
  'scheduled',
  'ticks',
  'shards',
  'records',
  'inventory',
  'queueModule',
  'consumes',
  'signalModule',
  'onSignal',
  'latches',
  'console',
  'consoleJobs',
  'terminus',
  'telemetry',
  'testing',
  'testLocks',
  'provideLocks',
] as const;

export type Capability = (typeof CAPABILITIES)[number];

/** `host` if the release provides the lock service, `guest` if the working tree does. */
type Role = 'host' | 'guest';

interface UnsupportedMix {
  readonly version: string;
  /** Default: both. */
  readonly role?: Role;
  readonly capabilities: readonly Capability[];
  readonly why: string;
}

const WITHOUT_RUNNER: ReadonlySet<Capability> = new Set([
  'context',
  'backend',
  'shards',
  'inventory',
  'terminus',
  'telemetry',
] as const);

const UNSUPPORTED: readonly UnsupportedMix[] = [
  {
    version: '0.1a',
    capabilities: CAPABILITIES.filter((capability) => !WITHOUT_RUNNER.has(capability)),
    why: 'it predates the shared runner and class aliases, so guarded calls fail without running',
  },
  {
    version: '0.1a',
    role: 'host',
    capabilities: ['telemetry'],
    why: 'its lock service does not report server health to the gauges',
  },
  ...['0.1b', '0.1c'].map((version) => ({
    version,
    capabilities: ['strict', 'storedJobs'] as const,
    why: 'it has neither tracked transactions nor stored jobs',
  })),
  { version: '0.1b', capabilities: ['holdUntil'], why: 'it has neither the option nor request scopes' },
  {
    version: '0.1b',
    capabilities: ['consoleJobs'],
    why: 'a console cannot read the job records that another release keeps in memory',
  },
  {
    version: '0.1b',
    role: 'host',
    capabilities: ['queueModule', 'signalModule', 'telemetry'],
    why: 'its lock service has no feature lifecycle and no queue telemetry',
  },
];

export function isSupported(version: string, role: Role, capability: Capability): boolean {
  return !UNSUPPORTED.some(
    (mix) => mix.version === version && (mix.role ?? role) === role && mix.capabilities.includes(capability),
  );
}
