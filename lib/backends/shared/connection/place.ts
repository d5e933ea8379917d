/**
 * Refuses a configuration whose URL and options name different places for the locks. Preferring either one would be a
 * guess, and instances that lock in different places do not exclude each other.
 */
import { unescape } from 'node:querystring';
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import { isBlank } from '../../../common/input/option-values.js';
import { mayContainSecret } from '../../../common/errors/redact.js';
import type { ConnectionDiagnostics } from './connection-diagnostics.js';
import { splitUrl, WITHHELD } from './connection-string.js';

const PARTS = ['host', 'port', 'database', 'key prefix', 'primary'] as const;
type Part = (typeof PARTS)[number];

/** The parts of a place that an address names. A socket path counts as a host, and a list of servers has arrays. */
export type Place = Partial<Record<Part, unknown>>;

/** Describes how a backend's URLs and options name a place. */
export interface PlaceSyntax {
  readonly placeInUrl: (url: string) => Place;
  /** The options that name each part, by precedence. */
  readonly placeOptions: Partial<Record<Part, readonly string[]>>;
  readonly defaultPlace: Place;
}

/** A URL among the arguments of a backend factory. */
export interface GivenUrl {
  /** Its name in messages, such as "the URL". */
  readonly source: string;
  readonly url: string;
  /** True if the options form a complete address, in which an omitted part stands for its default. */
  readonly areOptionsComplete: boolean;
}

/** @throws LockConfigurationError if a URL disagrees with another, or with an option */
export function assertOnePlace(
  { placeInUrl, placeOptions, defaultPlace }: PlaceSyntax,
  urls: readonly GivenUrl[],
  options: Readonly<Record<string, unknown>>,
  { factory, withheldReason }: ConnectionDiagnostics,
): void {
  const mayBeSecret =
    withheldReason !== undefined || urls.some(({ url }) => mayContainSecret(splitUrl(url).hosts));
  const describe = (values: readonly string[], source: string): string =>
    `${mayBeSecret ? WITHHELD : values.map(show).join(', ') || 'none'} in ${source}`;

  for (const part of PARTS) {
    const orDefault = (values: readonly string[]): readonly string[] =>
      values.length > 0 ? values : valuesOf(part, defaultPlace[part]);
    const option = placeOptions[part]?.find((name) => valuesOf(part, options[name]).length > 0);
    const inOption = valuesOf(part, option && options[option]);
    const inUrls = urls.map((given) => ({ ...given, values: valuesOf(part, placeInUrl(given.url)[part]) }));

    for (const { source, values, areOptionsComplete } of inUrls) {
      const refuse = (others: readonly string[], otherSource: string): never =>
        refuseConflict(factory, part, describe(orDefault(values), source), describe(others, otherSource));
      for (const other of inUrls)
        if (orDefault(values)[0] !== orDefault(other.values)[0])
          refuse(orDefault(other.values), other.source);
      if (values.length === 0) continue;
      if (option && !inOption.some((value) => values.includes(value))) refuse(inOption, `\`${option}\``);
      if (areOptionsComplete && values[0] !== orDefault(inOption)[0])
        refuse(orDefault(inOption), 'the other options, which are an address of their own');
    }
  }
}

export function differingPart(one: Place, other: Place): Part | undefined {
  return PARTS.find((part) => valuesOf(part, one[part])[0] !== valuesOf(part, other[part])[0]);
}

/** @param one a value and its source, such as `"shop" in the URL` */
export function refuseConflict(factory: string, part: Part, one: string, other: string): never {
  throw new LockConfigurationError(
    `${factory}() received two different values for the ${part}: ${one}, and ${other}. Keep the one where running instances hold their locks, and remove or correct the other.`,
  );
}

/** Returns the decoded hosts and the ports of a URL, and its path without the leading slash. */
export function authorityOf(url: string): { host: string[]; port: unknown[]; path: string } {
  const { hosts, path } = splitUrl(url);
  const servers = hosts
    .split(',')
    .sort()
    .map((server) => /^(.*?)(?::([^:\]]*))?$/s.exec(server) ?? []);
  return {
    host: servers.map(([, host = '']) => unescape(host)),
    port: servers.map(([, , port]) => port),
    path: unescape(path.slice(1)),
  };
}

/** Returns one spelling for values that mean the same, and omits those that an unset variable produces. */
function valuesOf(part: Part, given: unknown): string[] {
  return [given].flat().flatMap((entry: unknown) => {
    // A list of servers has an object for each.
    const value = typeof entry === 'object' && entry !== null ? (entry as Place)[part] : entry;
    if (typeof value === 'number')
      return Number.isNaN(value) || (part === 'port' && value === 0) ? [] : String(value);
    if (typeof value !== 'string' || isBlank(value)) return [];
    const isHostName = part === 'host' && !value.startsWith('/');
    return isHostName ? value.toLowerCase().replace(/^\[(.*)\]$/, '$1') : value;
  });
}
