/** In the order of their runs, so that a server that needs much CPU time runs beside one that needs little. */
export const SERVER_NAMES = [
  'redis',
  'mongodb-replica-set',
  'redlock',
  'etcd-cluster',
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
