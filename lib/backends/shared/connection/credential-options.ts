/** Finds credentials that were passed as a function or a promise to a driver that reads only strings. */
import { LockConfigurationError } from '../../../common/errors/errors.js';
import type { ConnectionDiagnostics } from './connection-diagnostics.js';

const CREDENTIAL = /^(?:user|(?:sentinel)?(?:username|password))$/i;

/** Returns the cause and remedy for each such credential, never with its value. */
export function credentialProblemsOf(factory: string, options: object): readonly string[] {
  return Object.entries(options).flatMap(([name, value]) => problemOf(factory, name, value) ?? []);
}

function problemOf(factory: string, name: string, value: unknown): string | undefined {
  if (!CREDENTIAL.test(name)) return undefined;
  if (typeof (value as { then?: unknown } | null | undefined)?.then === 'function')
    return `\`${name}\` is a promise, but ${factory}() needs a string: await it, as in the factory of forRootAsync()`;
  if (typeof value !== 'function' || (factory === 'postgres' && name === 'password')) return undefined;
  return `\`${name}\` is a function, which ${factory}() does not call: pass a string`;
}

/** For a backend that could not log in with such a credential. */
export function assertUsableCredentials(factory: string, options: object): void {
  const [problem] = credentialProblemsOf(factory, options);
  if (problem) throw new LockConfigurationError(`${problem}.`);
}

/** Omits such credentials instead of refusing them, because the server may not need them. */
export function withoutUnusableCredentials(
  options: object,
  diagnostics: ConnectionDiagnostics,
): Record<string, unknown> {
  const usable: Record<string, unknown> = { ...options };
  for (const [name, value] of Object.entries(usable)) {
    const problem = problemOf(diagnostics.factory, name, value);
    if (problem === undefined) continue;
    delete usable[name];
    diagnostics.noteUnusableCredential(problem);
  }
  return usable;
}
