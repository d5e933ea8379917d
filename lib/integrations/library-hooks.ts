import { isProxy } from 'node:util/types';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { isInstrumented, unwrapProvider } from '../nest/internals/instrumented-providers.js';
import { onFirstFactoryResult } from '../nest/internals/provider-factories.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { trackEventsOf } from './event-libraries.js';
import { trackClients } from './transactions/client-discovery.js';
import { classOf } from '../common/reflection.js';
import type { Candidate, Tracking } from './transactions/transaction-library.js';
import { trackHandlersOf, trackWorkersIn } from './worker-libraries.js';

/** Finds the transaction, event and worker libraries among an application's providers, and observes them. */
export class LibraryHooks {
  private readonly libraries = new Map<string, Tracking>();

  constructor(
    private readonly providers: NestProviders,
    private readonly isStrict: boolean,
  ) {
    // the microservices of a hybrid application can listen before onModuleInit
    this.install();
  }

  /** The names of the libraries whose transactions are tracked. Searches again, so it is complete whenever it is read. */
  get transactionLibraries(): readonly string[] {
    this.trackTransactions();
    return [...this.libraries].filter(([, tracking]) => tracking === 'tracked').map(([name]) => name);
  }

  /** Covers the instances that did not exist at construction, and those that factories create per request. */
  onModuleInit(): void {
    this.install();
    onFirstFactoryResult(this.providers.modules, (instance) =>
      this.trackTransactions([{ instance, prototype: isProxy(instance) ? undefined : classOf(instance) }]),
    );
  }

  /** Covers the clients and workers that services create in their own `onModuleInit`. */
  onApplicationBootstrap(): void {
    for (const { instance } of this.candidates()) trackWorkersIn(instance);
    this.trackTransactions();
  }

  private install(): void {
    for (const { prototype, instance } of this.candidates()) {
      trackHandlersOf(prototype);
      trackEventsOf(prototype, instance, this.isStrict);
    }
    this.trackTransactions();
  }

  private candidates(): Iterable<Candidate> {
    if (!isInstrumented(this.providers.modules)) return this.providers;
    return [...this.providers].map(({ prototype, instance }) => ({
      prototype,
      instance: unwrapProvider(instance),
    }));
  }

  private trackTransactions(roots: Iterable<Candidate> = this.candidates()): void {
    for (const [name, tracking] of trackClients(roots)) {
      if (tracking === 'unsupported' && this.libraries.get(name) !== tracking)
        nestLogSink('LockModule').warn(
          `LockModule cannot track the transactions of this version of ${name}, so locks are released before the commit. Lock before you open a transaction, or open it through trackTransaction().`,
        );
      this.libraries.set(name, tracking);
    }
  }
}
