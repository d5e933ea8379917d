/** The gauge of lock server availability. */
import type { Attributes, Meter } from '@opentelemetry/api';
import type { LockService } from '../../locks/lock.service.js';
import type { NodeHealth } from '../../spi/lock-backend.js';
import { BoundedLabel } from './bounded-label.js';
import { observeGauges } from './instruments.js';
import { serverAttributes } from './server-attributes.js';

const MAX_NODES = 250;
const UNKNOWN_ROLE = 'unknown';
const GAUGES = {
  // A server that has left its cluster must not keep an alert firing.
  up: { name: 'interlock.node.up', unit: '{server}', description: 'Whether a lock server is up', idle: 1 },
};

/**
 * Runs the cached health check at each collection. A series cannot be withdrawn, so a server that has changed its role
 * reports its state under each role that it has had.
 *
 * @returns a function that stops it
 */
export function observeServers(locks: LockService, meter: Meter, base: Attributes): () => void {
  const names = new BoundedLabel(MAX_NODES);
  const rolesByNode = new Map<string, Set<string>>();

  const register = ({ node, role }: Pick<NodeHealth, 'node' | 'role'>): string => {
    const name = names.of(node);
    const roles = rolesByNode.get(name) ?? new Set();
    // An unreachable server cannot name its role.
    if (roles.size === 0 || role !== UNKNOWN_ROLE) roles.add(role);
    rolesByNode.set(name, roles);
    return name;
  };

  return observeGauges(meter, GAUGES, async (report) => {
    const { nodes, backend } = await locks.serverHealth();
    // A check that timed out, or a service that has not reached its server, lists none: all count as down.
    if (nodes.length === 0 && rolesByNode.size === 0) register({ node: backend, role: UNKNOWN_ROLE });
    const down = new Set(nodes.length === 0 ? rolesByNode.keys() : []);
    for (const node of nodes) {
      const name = register(node);
      if (node.state !== 'up') down.add(name);
    }
    for (const [node, roles] of rolesByNode)
      for (const role of roles)
        report('up', down.has(node) ? 0 : 1, {
          ...base,
          ...serverAttributes(node),
          'interlock.node': node,
          'interlock.role': role,
        });
  });
}
