import { systemClock } from 'nestjs-interlock';
import { EtcdClient } from '../../../lib/backends/etcd/client/etcd-client.js';
import { pollUntilGranted, type OpenLocks } from '../library.js';
import './count.js';

/** One transaction creates the key under a process-wide lease, and one deletes it. */
export const openBare: OpenLocks = async (url, ttlMs) => {
  const { host } = new URL(url);
  const client = await EtcdClient.open({
    addresses: [host],
    tls: undefined,
    login: undefined,
    clock: systemClock,
  });
  const { ID: lease } = await client.call('Lease/LeaseGrant', { TTL: ttlMs / 1_000 });
  const alive = setInterval(() => void client.call('Lease/LeaseKeepAlive', { ID: lease }), ttlMs / 3);
  return {
    async acquire(name) {
      const key = `bare/${name}`;
      await pollUntilGranted(async () => {
        const { succeeded } = await client.txn({
          compare: [{ key, target: 'CREATE', createRevision: '0' }],
          success: [{ requestPut: { key, value: 'x', lease } }],
        });
        return succeeded;
      });
      return () => client.txn({ success: [{ requestDeleteRange: { key } }] });
    },
    async close() {
      clearInterval(alive);
      client.close();
    },
  };
};
