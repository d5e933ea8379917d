/** In the order of their runs, so that a server that needs much CPU time runs beside one that needs little. */
export const SERVER_NAMES = [
  'redis',
  'mongodb-replica-set',
  'redlock',
  'etcd-cluster',
  'redis-batched',
  'redis-sentinel',
  'zookeeper-ensemble',
  'redis-cluster',
  'postgres',
  'zookeeper',
  'mariadb',
  'etcd',
  'mongodb',
] as const;

export type ServerName = (typeof SERVER_NAMES)[number];

/** The servers of `crashes`. `redis-stock` has only snapshots, so a crash rolls it back. */
export const CRASH_SERVER_NAMES = ['redis', 'redis-stock', 'postgres', 'mariadb'] as const;

export type CrashServerName = (typeof CRASH_SERVER_NAMES)[number];

/** `cuts` disturbs the network of many instances in one process; `crashes` also a few processes and their server. */
export const FAULT_KINDS = ['cuts', 'crashes'] as const;

/** The parameters of one run. The seed fixes the choices of every loop, but not the timing. */
export type RunPlan = RunSettings &
  (
    | { readonly faults: 'cuts'; readonly server: ServerName }
    | { readonly faults: 'crashes'; readonly server: CrashServerName }
  );

interface RunSettings {
  readonly seed: number;
  /** How long faults occur. The final checks follow. */
  readonly seconds: number;
  /** The number of instances of `cuts`. */
  readonly victims: number;
}

export function commandOf({ server, faults, seed, seconds, victims }: RunPlan): string {
  return `npm run outages -- --servers ${server} --faults ${faults} --seed ${seed} --seconds ${seconds} --victims ${victims}`;
}
