import { lookBehindWrappers } from '../core/holders/lock-source.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { isInstrumented, unwrapProvider } from '../nest/internals/instrumented-providers.js';
import { trackEventsOf } from './event-libraries.js';
import type { Candidate } from './transactions/transaction-library.js';
import { TransactionTracker } from './transactions/transaction-tracker.js';
import { trackHandlersOf, trackWorkersIn } from './worker-libraries.js';

interface LibrarySettings {
  readonly tracksTransactions: boolean;
}

/** Finds the transaction, event and worker libraries among an application's providers, and observes them. */
export class LibraryHooks {
  private readonly transactions: TransactionTracker | undefined;

  constructor(
    private readonly providers: NestProviders,
    settings: LibrarySettings,
  ) {
    if (isInstrumented(providers.modules)) lookBehindWrappers();
    this.transactions = settings.tracksTransactions ? new TransactionTracker() : undefined;
    // the microservices of a hybrid application can listen before onModuleInit
    this.install();
  }

  /** The tracked libraries of which the providers have a client. */
  get transactionLibraries(): readonly string[] {
    return this.transactions?.libraries ?? [];
  }

  /** Covers the instances that did not exist at construction, and those that Nest creates later. */
  onModuleInit(): void {
    this.install();
    this.transactions?.searchLateInstances(this.providers.modules);
  }

  /** Covers the clients and workers that services create in their own `onModuleInit`. */
  onApplicationBootstrap(): void {
    const candidates = this.candidates();
    for (const { instance } of candidates) trackWorkersIn(instance);
    this.transactions?.search(candidates);
    this.transactions?.warnOfMissedLibraries();
  }

  private install(): void {
    const candidates = this.candidates();
    for (const { prototype, instance } of candidates) {
      trackHandlersOf(prototype);
      trackEventsOf(prototype, instance);
    }
    this.transactions?.search(candidates);
  }

  private candidates(): readonly Candidate[] {
    const all = [...this.providers];
    if (!isInstrumented(this.providers.modules)) return all;
    return all.map(({ prototype, instance }) => ({ prototype, instance: unwrapProvider(instance) }));
  }
}
