import { BackendError } from '../../spi/backend-error.js';
import type { EtcdClient } from './client/etcd-client.js';
import { isRejection, ServerError } from './client/etcd-failure.js';
import { EntryNames } from './entry.js';

/** By minor version of etcd 3, the first patch that ignores lease revocations from a deposed leader. */
const LEASE_FIX_PATCH: Readonly<Record<number, number>> = { 4: 31, 5: 13 };
/** Number of keys sampled in the twin folder, which may hold unrelated data. */
const TWIN_SAMPLE = 20;

/**
 * Returns warnings about the server and the folder.
 *
 * @throws BackendError if the server is too old
 */
export async function checkServer(client: EtcdClient, folder: string): Promise<BackendError[]> {
  const warnings = [await checkVersion(client), await checkTwinFolder(client, folder)];
  return warnings.filter((warning) => warning !== undefined);
}

async function checkVersion(client: EtcdClient): Promise<BackendError | undefined> {
  const status = await ifPermitted(client.call('Maintenance/Status', {}));
  // Every release that restricts Status to root passes both checks.
  if (!status) return undefined;
  const { version } = status;
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  if (major < 3 || (major === 3 && minor < 4))
    throw new BackendError(`etcd 3.4 or newer is required, but the server runs ${version}.`, 'denied');
  const fixed = major === 3 ? LEASE_FIX_PATCH[minor] : undefined;
  if (fixed === undefined || patch >= fixed || (await hasOneVoter(client))) return undefined;
  return new BackendError(
    `etcd ${version} can revoke live leases after its leader stalls, as on a slow disk, so a lock can have two holders (etcd issue 15247). Upgrade to 3.${minor}.${fixed} or newer.`,
    'denied',
    { code: 'ETCD_LEASE_REVOCATION_BUG' },
  );
}

/** A sole voter is never deposed. False if unknown. */
function hasOneVoter(client: EtcdClient): Promise<boolean> {
  return client.call('Cluster/MemberList', {}).then(
    ({ members }) => members.filter(({ isLearner }) => !isLearner).length === 1,
    () => false,
  );
}

/** A URL path keeps its leading slash, while the default folder has none: two namespaces that look alike. */
async function checkTwinFolder(client: EtcdClient, folder: string): Promise<BackendError | undefined> {
  const twin = folder.startsWith('/') ? folder.slice(1) : `/${folder}`;
  if (!(await ifPermitted(isInUse(client, new EntryNames(twin))))) return undefined;
  return new BackendError(
    `This process uses the etcd folder "${folder}", but "${twin}" is also in use, and locks in the two do not exclude each other. A URL path keeps its leading slash; without a path the folder is "interlock". Move to one folder as described under "Key prefix" in docs/backends/etcd.md.`,
    'denied',
    { code: 'ETCD_TWIN_FOLDER' },
  );
}

async function isInUse(client: EtcdClient, names: EntryNames): Promise<boolean> {
  const processes = await client.call('KV/Range', { ...names.rangeOf('processes'), limit: 1 });
  if (processes.kvs.some(({ lease }) => lease !== '0')) return true;
  const { kvs } = await client.call('KV/Range', { ...names.startingWith(''), limit: TWIN_SAMPLE });
  return kvs.some(({ key, lease }) => lease !== '0' && names.keyOf(key) !== undefined);
}

async function ifPermitted<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (isRejection(error, ServerError.noRight)) return undefined;
    throw error;
  }
}
