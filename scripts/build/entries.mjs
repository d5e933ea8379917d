/** The package's entry points: name in `dist` → source in `lib`. */
export const entries = {
  index: 'index',
  backend: 'spi/index',
  etcd: 'backends/etcd/index',
  mongodb: 'backends/mongodb/index',
  console: 'console/index',
  latches: 'latches/index',
  mysql: 'backends/mysql/index',
  postgres: 'backends/postgres/index',
  queues: 'queues/index',
  redis: 'backends/redis/index',
  signals: 'signals/index',
  terminus: 'integrations/terminus/index',
  opentelemetry: 'integrations/opentelemetry/index',
  testing: 'testing/index',
  zookeeper: 'backends/zookeeper/index',
};
