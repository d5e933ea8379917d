/** Reads the private settings of RabbitMQ consumers, which the context of a message does not reveal. */
import type { ModulesContainer } from '@nestjs/core';
import type { Observable } from 'rxjs';

interface RpcServer {
  readonly options?: { readonly noAck?: unknown };
  /** A wrapper of `amqp-connection-manager`, whose inner channel changes with each connection. */
  readonly channel?: { readonly _channel?: unknown } | null;
}

const manualConsumers = new Set<WeakRef<RpcServer>>();

/** Finds nothing on versions of Nest that do not publish their microservices. */
export function watchRpcServers(modules: ModulesContainer): void {
  const container = modules as { getRpcTargetRegistry?(): Observable<RpcServer | undefined> };
  container.getRpcTargetRegistry?.().subscribe((server) => {
    for (const known of manualConsumers) if (!known.deref()) manualConsumers.delete(known);
    if (server?.options?.noAck === false) manualConsumers.add(new WeakRef(server));
  });
}

/** Whether the channel is known to belong to a consumer with `noAck: false`. */
export function isManualConsumer(channel: object): boolean {
  return [...manualConsumers].some((server) => {
    const own = server.deref()?.channel;
    return (own?.['_channel'] ?? own) === channel;
  });
}
