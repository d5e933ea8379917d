/** The cross product of handlers, their forms and their clients, as the routes of one class. */
import {
  UseGuards,
  UseInterceptors,
  type CanActivate,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { isObservable, Observable } from 'rxjs';
import { HANDLERS, type Handler } from './handlers.js';
import { tenants, type Probe } from './probe.js';
import type { Setup } from './setups.js';
import type { Transport } from './transport.js';

const FORMS = ['declared', 'async', 'without metadata'] as const;

/** The points at which a client leaves: in a guard of Nest, in the method, in work that continues, or in the reply. */
export type Departure = 'guard' | 'method' | 'work' | 'reply';

export interface Cell {
  readonly name: string;
  readonly route: string;
  readonly handler: Handler;
  readonly form: (typeof FORMS)[number];
  /** Whether the application has interceptors of its own, outside and inside those of the package. */
  readonly isIntercepted: boolean;
  readonly departure: Departure | undefined;
}

export const CALLED = 'called';

export function cellsOf(transport: Transport): Cell[] {
  const handlers = HANDLERS.filter(({ needs = [] }) => needs.every((one) => transport.features.includes(one)))
    // The result of a raw call is not sent.
    .filter(({ needs }) => needs ?? !transport.features.includes('raw call'));
  const variants = handlers.flatMap((handler) =>
    FORMS.filter((form) => form !== 'async' || !handler.isImmediate).flatMap((form) =>
      departuresOf(transport, handler, form).flatMap((departure) =>
        [false, true].map((isIntercepted) => ({ handler, form, departure, isIntercepted })),
      ),
    ),
  );
  return variants.map((variant, index) => {
    const { handler, form, departure, isIntercepted } = variant;
    const details = [form, isIntercepted && 'intercepted', departure && `client leaves in the ${departure}`];
    return {
      ...variant,
      route: `Route${index}`,
      name: `${handler.name} (${details.filter(Boolean).join(', ')})`,
    };
  });
}

function departuresOf(transport: Transport, handler: Handler, form: Cell['form']): (Departure | undefined)[] {
  // The messages that arrive before a cancellation vary.
  const readsStream = handler.needs?.some((one) => one === 'request stream' || one === 'raw call');
  if (!transport.hasLeft || handler.isTimed || readsStream) return handler.isEndless ? [] : [undefined];
  return [
    handler.isEndless ? 'reply' : undefined,
    ...(form === 'declared' && !handler.isEndless ? (['guard'] as const) : []),
    ...(form === 'async' && !handler.isEndless ? (['method'] as const) : []),
    ...(handler.continues ? (['work'] as const) : []),
  ];
}

const passThrough: NestInterceptor = { intercept: (_, next) => next.handle() };
const entersTenant: NestInterceptor = { intercept: (_, next) => tenants.run('acme', () => next.handle()) };

export function hostOf(
  transport: Transport,
  setup: Setup,
  cells: readonly Cell[],
  probeOf: (route: string) => Probe,
): Type {
  class Host {}
  const { prototype } = Host;
  for (const { route, handler, form, isIntercepted } of cells) {
    const descriptor = { value: methodOf(handler, form, route, probeOf), writable: true, configurable: true };
    Object.defineProperty(prototype, route, descriptor);
    if (form !== 'without metadata') {
      const type = form === 'async' ? Promise : handler.isObservable ? Observable : Object;
      Reflect.defineMetadata('design:type', Function, prototype, route);
      Reflect.defineMetadata('design:returntype', type, prototype, route);
    }
    [transport.input, ...(handler.parameters ?? [])].forEach((decorate, index) =>
      decorate?.(prototype, route, index),
    );
    const guard: CanActivate = {
      async canActivate(context) {
        const probe = probeOf(route);
        probe.args = context.getArgs();
        if (probe.stopsAt === 'guard') await probe.pass('guard');
        return true;
      },
    };
    const nests = [
      UseGuards(guard),
      ...(isIntercepted ? [UseInterceptors(passThrough)] : []),
      ...(handler.decorators ?? []),
      transport.route(route),
    ];
    const ours = (setup.guards ?? []).map((create) => create(route));
    // The interceptor that is applied first is the outermost.
    if (isIntercepted) UseInterceptors(entersTenant)(prototype, route, descriptor);
    for (const decorate of setup.isAbove ? [...nests, ...ours] : [...ours, ...nests])
      decorate(prototype, route, descriptor);
    Object.defineProperty(prototype, route, descriptor);
  }
  return Host;
}

function methodOf(handler: Handler, form: Cell['form'], route: string, probeOf: (route: string) => Probe) {
  const start = (input: unknown): Probe => {
    const probe = probeOf(route);
    const isStream = isObservable(input) || 'pipe' in Object(input);
    probe.effects.push(
      CALLED,
      `with ${isStream ? 'a stream' : JSON.stringify(input)} for ${tenants.getStore()}`,
    );
    return probe;
  };
  const method =
    form === 'async'
      ? async (...args: [never]) => {
          const probe = start(args[0]);
          await probe.pass('method');
          return probe.follow(handler.run(probe, ...args));
        }
      : (...args: [never]) => probeOf(route).follow(handler.run(start(args[0]), ...args));
  return Object.defineProperty(method, 'name', { value: route });
}
