import { lookBehindWrappers } from '../core/holders/lock-source.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { isInstrumented, unwrapProvider } from '../nest/internals/instrumented-providers.js';
import { onLateInstances } from '../nest/internals/late-instances.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { hasRefusedPatch } from '../nest/patching/patches.js';
import { trackEventsOf } from './event-libraries.js';
import { hasClasslessClients } from './transactions/adapters/prisma-8.js';
import { candidateOf, trackClients, trackLoadedLibraries } from './transactions/client-discovery.js';
import { warnOfUntrackedLibraries } from './transactions/tracking-log.js';
import type { Candidate, Tracking } from './transactions/transaction-library.js';
import { trackHandlersOf, trackWorkersIn } from './worker-libraries.js';

/** Finds the transaction, event and worker libraries among an application's providers, and observes them. */
export class LibraryHooks {
  private readonly libraries = new Map<string, Tracking>();

  constructor(
    private readonly providers: NestProviders,
    private readonly isStrict: boolean,
  ) {
    if (isInstrumented(providers.modules)) lookBehindWrappers();
    // the microservices of a hybrid application can listen before onModuleInit
    this.install();
  }

  /** The tracked libraries of which the providers have a client. Each read searches again. */
  get transactionLibraries(): readonly string[] {
    this.trackTransactions();
    return [...this.libraries].filter(([, tracking]) => tracking === 'tracked').map(([name]) => name);
  }

  /** Covers the instances that did not exist at construction, and those that Nest creates later. */
  onModuleInit(): void {
    this.install();
    onLateInstances(this.providers.modules, (instances) => {
      const targets = isInstrumented(this.providers.modules) ? instances.map(unwrapProvider) : instances;
      const found = this.trackTransactions(targets.map(candidateOf));
      // A client of Prisma 8 has no class, so each one must be wrapped.
      if (found.has('Prisma') && hasClasslessClients()) return true;
      // A lazy module may have loaded further libraries and drivers.
      trackLoadedLibraries();
      warnOfUntrackedLibraries();
      return false;
    });
  }

  /** Covers the clients and workers that services create in their own `onModuleInit`. */
  onApplicationBootstrap(): void {
    for (const { instance } of this.candidates()) trackWorkersIn(instance);
    this.trackTransactions();
    trackLoadedLibraries();
    warnOfUntrackedLibraries();
  }

  private install(): void {
    trackLoadedLibraries();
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

  private trackTransactions(roots: Iterable<Candidate> = this.candidates()): Map<string, Tracking> {
    const found = trackClients(roots);
    for (const [name, tracking] of found) {
      if (tracking === 'unsupported' && this.libraries.get(name) !== tracking && !hasRefusedPatch(name))
        nestLogSink('LockModule').warn(
          `LockModule cannot track the transactions of this version of ${name}, so locks are released before the commit. Lock before you open a transaction, or open it through trackTransaction().`,
        );
      this.libraries.set(name, tracking);
    }
    return found;
  }
}
