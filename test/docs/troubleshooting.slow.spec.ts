import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from '@jest/globals';

const root = join(dirname(fileURLToPath(import.meta.url)), '../..');

/** The library's source, with string literals joined and unescaped as they would be printed. */
function sources(): string {
  return readdirSync(join(root, 'lib'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.spec.ts'))
    .map((file) => readFileSync(join(root, 'lib', file), 'utf8'))
    .join('\n')
    .replace(/['`"] \+\s+['`"]/g, '')
    // `quote` puts the quotes around it
    .replace(/\$\{quote\([\w.]+\)\}/g, '"…"')
    .replaceAll('\\', '');
}

const page = readFileSync(join(root, 'docs/reference/troubleshooting.md'), 'utf8');

/** Returns the first capture group of every match. */
function captures(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, capture = '']) => capture);
}

/** String literals in `lib` that look like error codes but belong to Node.js, Nest, a server or the environment. */
const NOT_AN_ERROR_CODE =
  /^(ERR_|ABORT_ERR$|EVENT_LISTENER_|PG_BOSS_|SQS_|TASK_HANDLER_|SCHEDULER?_|(INTERLOCK_URL|INTERLOCK_PREFIX|REDIS_URL|NODE_ENV|MASTER_CHANGE|STRICT_TRANS_TABLES|SUBSTRING_INDEX)$)/;

test('docs/reference/troubleshooting.md indexes exactly the error codes of the library', () => {
  const defined = captures(sources(), /'([A-Z]+(?:_[A-Z]+)+)'/g).filter(
    (code) => !NOT_AN_ERROR_CODE.test(code),
  );
  const headingsAndLabels = captures(page, /^(#.*|- `[A-Z_]+`)/gm).join('\n');
  expect(defined).toContain('LOCK_TIMEOUT');
  expect(new Set(captures(headingsAndLabels, /`([A-Z_]+)`/g))).toEqual(new Set(defined));
});

test('every message of docs/reference/troubleshooting.md occurs in the library', () => {
  const ours = sources();
  const index = page.slice(page.indexOf('## Errors and messages'));
  const entries = captures(index, /^(- .*)/gm);
  // An entry has a code, its messages and an optional explanation. One without a code has its messages, an optional
  // server, and after a colon the remedy, unless the messages state it.
  const quoted = entries.flatMap((entry) =>
    /^- `[A-Z_]+`/.test(entry)
      ? captures(entry, /^- `[A-Z_]+`: ((?:`[^`]+`(?:, )?)+)\./g)
      : captures(entry, /^- ((?:`[^`]+`(?:, )?)+)(?: \(\w+\))?(?:: \S|\.$)/g),
  );
  expect(quoted).toHaveLength(entries.length);
  const messages = quoted.flatMap((list) => captures(list, /`([^`]+)`/g));
  expect(messages.length).toBeGreaterThan(100);
  const foreign = messages.filter((message) =>
    message.split('…').some((part) => !ours.includes(part.trim())),
  );
  expect(foreign).toEqual([]);
});
