import type { Patch } from '../../faults/patching.js';

export interface Mutant {
  readonly name: string;
  /** The part of the comparison that finds it. */
  readonly transport: string;
  readonly setup: string;
  /** A part of the difference that it reports. */
  readonly difference: string;
  readonly patches: readonly Patch[];
}

export const MUTANTS: readonly Mutant[] = [
  {
    name: 'the hook adds a microtask',
    transport: 'Express',
    setup: 'only the module, with requestScope',
    difference: 'subscribed after',
    patches: [
      {
        file: 'nest/handlers/then-in-same-tick.ts',
        find: 'return { then } as Promise<unknown>;',
        replace: 'return promise.then(onResult, onError);',
      },
    ],
  },
  {
    name: 'a connectable Observable waits for its subscriber',
    transport: 'Express',
    setup: "@Locked above Nest's",
    difference: 'returns a connected Observable (async): the client sees {"status":500',
    patches: [
      {
        file: 'locks/guarded-calls/started-observable.ts',
        find: '!hasConnectableSource(source) && ',
        replace: '',
      },
    ],
  },
  {
    name: 'every gRPC call is a stream',
    transport: 'client-streaming',
    setup: "@Locked above Nest's",
    difference: 'without a client, the locks are 0 instead of 1',
    patches: [
      {
        file: 'nest/internals/grpc.ts',
        find: "link?.handler?.type === 'serverStream'",
        replace: 'link !== undefined',
      },
    ],
  },
  {
    name: 'a reply that is cut off is a failure',
    transport: 'Express',
    setup: "@OncePerKey above Nest's",
    difference: 'the key is "free" instead of "done"',
    patches: [
      {
        file: 'nest/handlers/http-reply-watcher.ts',
        find: "? 'cut-off' : state",
        replace: "? 'destroyed' : state",
      },
    ],
  },
];
