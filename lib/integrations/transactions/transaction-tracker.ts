import type { ModulesContainer } from '@nestjs/core';
import { isInstrumented, unwrapProvider } from '../../nest/internals/instrumented-providers.js';
import { onLateInstances } from '../../nest/internals/late-instances.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import { hasRefusedPatch } from '../../nest/patching/patches.js';
import { hasClasslessClients } from './adapters/prisma-8.js';
import { candidateOf, trackClients, trackLoadedLibraries } from './client-discovery.js';
import { warnOfUntrackedLibraries } from './tracking-log.js';
import type { Candidate, Tracking } from './transaction-library.js';

/** Tracks the database libraries of one application. With `trackTransactions: false`, none of this runs. */
export class TransactionTracker {
  private readonly found = new Map<string, Tracking>();

  /** The tracked libraries of which a search has found a client. */
  get libraries(): readonly string[] {
    return [...this.found].filter(([, tracking]) => tracking === 'tracked').map(([name]) => name);
  }

  /** Searches the loaded modules, and the providers with their fields. */
  search(providers: readonly Candidate[]): void {
    trackLoadedLibraries();
    this.searchClients(providers);
  }

  /** From now on, searches the instances that Nest creates after the startup. */
  searchLateInstances(modules: ModulesContainer): void {
    onLateInstances(modules, (instances) => {
      const targets = isInstrumented(modules) ? instances.map(unwrapProvider) : instances;
      const found = this.searchClients(targets.map(candidateOf));
      // A client of Prisma 8 has no class, so each one must be wrapped.
      if (found.has('Prisma') && hasClasslessClients()) return true;
      // A lazy module may have loaded further libraries and drivers.
      trackLoadedLibraries();
      warnOfUntrackedLibraries();
      return false;
    });
  }

  /** Call after the last search of the startup. */
  warnOfMissedLibraries(): void {
    warnOfUntrackedLibraries();
  }

  private searchClients(roots: readonly Candidate[]): Map<string, Tracking> {
    const found = trackClients(roots);
    for (const [name, tracking] of found) {
      if (tracking === 'unsupported' && this.found.get(name) !== tracking && !hasRefusedPatch(name))
        nestLogSink('LockModule').warn(
          `LockModule cannot track the transactions of this version of ${name}, so locks are released before the commit. Lock before you open a transaction, or open it through trackTransaction().`,
        );
      this.found.set(name, tracking);
    }
    return found;
  }
}
