/** A cluster node as reported by `CLUSTER NODES`. */
export interface ClusterMember {
  readonly ip: string;
  /** Announced host name, if any. Clients may know a node by name or by IP address. */
  readonly name: string;
  readonly port: number;
  /** `primary` or `replica`; `spare` when it is a primary without slots, like one that failed and was replaced. */
  readonly role: string;
  /** A majority of the primaries cannot reach it. */
  readonly failed: boolean;
}

/** Reads `CLUSTER NODES`: lines of id, ip:port@busPort[,name[,more]], flags, and more. */
export function parseClusterNodes(reply: unknown): ClusterMember[] {
  return String(reply)
    .split('\n')
    .flatMap((line) => {
      const [, where = '', flags = '', , , , , , ...slots] = line.split(' ');
      const [, ip, port, name = ''] = /^(.+):(\d+)@\d+(?:,([^,=]*))?/.exec(where) ?? [];
      if (!ip || !port || flags.includes('noaddr')) return [];
      const isPrimary = !flags.includes('slave');
      const role = isPrimary ? (slots.length > 0 ? 'primary' : 'spare') : 'replica';
      return [{ ip, name, port: Number(port), role, failed: flags.split(',').includes('fail') }];
    });
}

export function hasAddress({ ip, name, port }: ClusterMember, address: string): boolean {
  return address === `${ip}:${port}` || address === `${name}:${port}`;
}
