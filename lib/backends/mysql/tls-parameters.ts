/** Translates other drivers' TLS URL parameters into mysql2's `ssl` option. */
import { readFileSync } from 'node:fs';
import { isSet, type ConnectionConfig } from '../shared/connection/connection-options.js';
import { parametersOf, withoutParameters } from '../shared/connection/connection-string.js';

/** In ascending order of strictness. */
const LEVELS = ['off', 'preferred', 'encrypt', 'ca', 'identity'] as const;
type Level = (typeof LEVELS)[number];

/** The values of a boolean parameter that selects `level`. */
function flag(level: Level): Record<string, Level> {
  return { true: level, yes: level, 1: level, false: 'off', no: 'off', 0: 'off' };
}

/** The parameters of the mysql client, Prisma, JDBC and other drivers, with names and values in canonical form. */
const MODES = new Map<string, Readonly<Record<string, Level>>>(
  Object.entries({
    sslmode: {
      disabled: 'off',
      disable: 'off',
      none: 'off',
      preferred: 'preferred',
      prefer: 'preferred',
      allow: 'preferred',
      required: 'encrypt',
      require: 'encrypt',
      trust: 'encrypt',
      noverify: 'encrypt',
      verifyca: 'ca',
      verifyidentity: 'identity',
      verifyfull: 'identity',
    },
    sslaccept: { strict: 'identity', acceptinvalidcerts: 'encrypt' },
    usessl: flag('encrypt'),
    requiressl: flag('encrypt'),
    verifyservercertificate: flag('ca'),
    sslverifycert: flag('ca'),
    sslverifyidentity: flag('identity'),
    tls: { ...flag('identity'), skipverify: 'encrypt', preferred: 'preferred' },
    ssl: flag('identity'),
  } as const),
);
/** The parameters that only refine TLS, and so have no effect if another one disables it. */
const VERIFICATION = /verify|accept/;
const FILES = new Map(Object.entries({ sslca: 'ca', sslrootcert: 'ca', sslcert: 'cert', sslkey: 'key' }));

const canonical = (text: string): string => text.toLowerCase().replace(/[-_]/g, '');

/**
 * Translates the TLS parameters of a URL into mysql2's `ssl` option. mysql2 would ignore them and connect in
 * plain text. An explicit `ssl` option takes precedence; otherwise the strictest parameter does, unless it
 * only asks for verification in a URL that disables TLS.
 */
export function withTlsParameters(config: ConnectionConfig): ConnectionConfig {
  const { options, diagnostics } = config;
  const all = parametersOf(config.url);
  // mysql2 itself reads JSON and profile names.
  const hasNativeSsl = !/^(?:true|false|1|0|)$/i.test(all.get('ssl') ?? '');
  const isTranslated = (name: string): boolean =>
    name === 'ssl' ? !hasNativeSsl : MODES.has(canonical(name)) || FILES.has(canonical(name));
  const url = config.url && withoutParameters(config.url, isTranslated);
  const resolved = (ssl: unknown): ConnectionConfig => ({ url, options: { ...options, ssl }, diagnostics });
  const { ssl } = options;
  if (ssl !== true && (ssl || hasNativeSsl)) return resolved(ssl);

  const levels = new Set<Level>(ssl === true ? ['identity'] : []);
  const switches = new Set(levels);
  let isDisabled = false;
  const paths = new Map<string, string>();
  for (const [name, value] of all) {
    if (!isTranslated(name) || !isSet(value)) continue;
    const file = FILES.get(canonical(name));
    const level = LEVELS.find((known) => known === MODES.get(canonical(name))?.[canonical(value)]);
    if (file) paths.set(file, value);
    else if (level) levels.add(level);
    else diagnostics.reject(`its TLS parameter ${name} has an unknown value`);
    if (!level || VERIFICATION.test(canonical(name))) continue;
    switches.add(level);
    // requireSSL=false makes TLS optional.
    isDisabled ||= level === 'off' && canonical(name) !== 'requiressl';
  }
  const implied = paths.size > 0 || all.has('sslidentity') ? 'ca' : 'off';
  const level = LEVELS.findLast((known) => levels.has(known)) ?? implied;
  if (level === 'off') return resolved(ssl);
  if (isDisabled && switches.size === 1) {
    diagnostics.warn(
      'The MySQL connection is not encrypted, because the URL disables TLS, although it asks for verification. Remove one of the two parameters.',
    );
    return resolved(ssl);
  }
  if (level === 'preferred' || ssl === false) {
    diagnostics.warn(
      ssl === false
        ? 'The MySQL connection is not encrypted, because `ssl: false` overrides the URL. Remove one of the two.'
        : 'The MySQL connection is not encrypted, because mysql2 has no optional TLS. Use ssl-mode=REQUIRED.',
    );
    return resolved(ssl);
  }
  const files: Record<string, Buffer> = {};
  for (const [file, path] of paths) {
    try {
      // Prisma's sslcert, which has no key, is the CA.
      files[file === 'cert' && !paths.has('key') ? 'ca' : file] = readFileSync(path);
    } catch {
      diagnostics.reject(`its TLS ${file} file cannot be read (paths are relative to the working directory)`);
    }
  }
  return resolved({
    ...files,
    rejectUnauthorized: level !== 'encrypt',
    verifyIdentity: level === 'identity',
  });
}
