/** Loads the optional gRPC packages and compiles etcd's schema. */
import type * as Grpc from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/proto-loader';
import { BackendError } from '../../../spi/backend-error.js';
import { Memo } from '../../../common/collections/memo.js';
import { unusableDriver } from '../../shared/connection/driver-version.js';
import { SCHEMA, type Methods } from './messages.js';

export type Method = keyof Methods;

export interface GrpcDriver {
  readonly grpc: typeof Grpc;
  methodOf(method: Method): MethodDefinition<object, object>;
}

/** Imports lazily, because users of other backends have neither package. */
export async function loadGrpc(): Promise<GrpcDriver> {
  try {
    const [grpc, loader] = await Promise.all([import('@grpc/grpc-js'), import('@grpc/proto-loader')]);
    if (typeof loader.fromJSON !== 'function') throw unusableDriver('@grpc/proto-loader', '0.6');
    const services = loader.fromJSON(SCHEMA as Parameters<typeof loader.fromJSON>[0], {
      longs: String,
      enums: String,
      defaults: true,
    });
    const methods = new Memo((method): MethodDefinition<object, object> => {
      const [service = '', call = ''] = method.split('/');
      const found = services[`etcdserverpb.${service}`] as Record<string, MethodDefinition<object, object>>;
      return found[call]!;
    });
    return { grpc, methodOf: (method) => methods.of(method) };
  } catch (cause) {
    if (cause instanceof BackendError) throw cause;
    throw new BackendError(
      'nestjs-interlock/etcd needs two packages: install them with `npm install @grpc/grpc-js @grpc/proto-loader`.',
      'denied',
      { cause },
    );
  }
}
