/** Importing this module permanently disables connections and DNS lookups. For child processes only. */
import dns from 'node:dns';
import { syncBuiltinESMExports } from 'node:module';
import { Socket } from 'node:net';

export const network = {
  /** The attempted `host:port`, socket paths and host names. */
  targets: new Set<string>(),
  failure: 'connect ECONNREFUSED',
};

/** Like Node's own errors, names the target. */
function fail(target: string): Error {
  network.targets.add(target);
  return new Error(`${network.failure} ${target}`);
}

Socket.prototype.connect = function (this: Socket, ...given: unknown[]): Socket {
  const [first, second] = given.flat();
  const positional = typeof first === 'number' ? { port: first, host: second } : { path: first };
  const { host, port, path } = (typeof first === 'object' ? first : positional) as Record<string, string>;
  const error = fail(path ?? `${host}:${port}`);
  Object.assign(this, { connecting: true });
  setImmediate(() => this.destroy(error));
  return this;
};

for (const api of [dns, dns.promises, dns.Resolver.prototype, dns.promises.Resolver.prototype])
  for (const name of Object.keys(dns).filter((key) => /^(lookup|resolve|reverse)/.test(key)))
    Reflect.set(api, name, (host: string, ...rest: unknown[]) => {
      const callback = rest.at(-1);
      if (typeof callback !== 'function') return Promise.reject(fail(host));
      return setImmediate(callback as (error: Error) => void, fail(host));
    });
syncBuiltinESMExports();
