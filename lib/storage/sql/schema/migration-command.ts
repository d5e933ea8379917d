/** Names the CLI command that prints the migration, for messages about a missing or outdated schema. */
import type { SqlLink } from '../../../spi/server-link.js';

/** A quoted name, with its schema if the shell needs no quotes for that. */
const QUALIFIED_NAME = /(?:^["`](?<schema>[\w-]+)["`]\.)?["`](?<name>\w+)_lock["`]$/;

/** Returns the command in backticks, with the flags that the link's schema and table prefix need. */
export function migrationCommand({ kind, nameOf }: Pick<SqlLink, 'kind' | 'nameOf'>): string {
  const { schema, name } = QUALIFIED_NAME.exec(nameOf('lock'))?.groups ?? {};
  const flags = [
    ...(schema === undefined ? [] : [`--schema ${schema}`]),
    ...(name === undefined || name === 'interlock' ? [] : [`--name ${name}`]),
  ];
  return `\`${['npx nestjs-interlock sql', kind, ...flags].join(' ')}\``;
}
