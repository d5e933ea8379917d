export const SERVER_NAMES = [
  'redis',
  'redlock',
  'postgres',
  'mariadb',
  'mongodb',
  'zookeeper',
  'etcd',
  'redis-sentinel',
  'redis-cluster',
  'mongodb-replica-set',
  'zookeeper-ensemble',
  'etcd-cluster',
] as const;

export type ServerName = (typeof SERVER_NAMES)[number];

/** The parameters of one run. The seed fixes the choices of every loop, but not the timing. */
export interface RunPlan {
  readonly server: ServerName;
  readonly seed: number;
  /** How long the network is cut. The final checks follow. */
  readonly seconds: number;
  readonly victims: number;
}

export function commandOf({ server, seed, seconds, victims }: RunPlan): string {
  return `npm run outages -- --servers ${server} --seed ${seed} --seconds ${seconds} --victims ${victims}`;
}
