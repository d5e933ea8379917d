/** Tests the search of the built site. The queries are never indexed: to make one pass, use its words in the guide. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/run.mjs';
import { loadSearch } from './built-index.mjs';

const MESSAGES_PAGE = 'docs/reference/troubleshooting';

/** Tasks as users type them, by the guide that must be the first result. */
const TASKS = {
  'docs/guides/once-per-key': [
    'double click',
    'prevent double submit',
    'webhook',
    'duplicate webhook',
    'stripe webhook twice',
    'idempotency',
    'idempotency key',
  ],
  'docs/reference/microservices': ['kafka', 'rabbitmq'],
  'docs/guides/single-flight': [
    'refresh token',
    'token refresh',
    'oauth token refresh race',
    'cache stampede',
  ],
  'docs/guides/transactions': [
    'prisma transaction',
    'stock update in a Prisma transaction',
    'update stock',
    'oversell',
    'typeorm transaction',
  ],
  'docs/guides/leader-election': [
    'websocket',
    'websocket client on one instance',
    'leader client error',
    'restart client on leader after error',
    'singleton',
  ],
  'docs/guides/cron-jobs': [
    'cron',
    'cron runs twice',
    'nightly job',
    'nightly job alert',
    'alert when a job fails',
    'missed cron',
    'cron job not running',
  ],
  'docs/guides/testing': [
    'mock',
    'mock LockService',
    'unit test',
    'test job alert',
    'how to test a nightly job',
  ],
  'docs/guides/monitoring': [
    'stuck lock',
    'who holds a lock',
    'find lock holder',
    'stuck lock holder',
    'health check',
    'prometheus',
  ],
  'docs/reference/recipes': ['debounce', 'migrations', 'run migrations once', 'rate limit partner API'],
  'docs/guides/locks': ['deadlock', 'mutex', 'race condition', 'semaphore'],
  'docs/reference/stored-jobs': ['dynamic cron', 'schedule per tenant'],
  'docs/reference/bullmq': ['bullmq', 'bullmq one job per user'],
  'docs/reference/switching': ['replace redlock'],
};

/** Operators' problems, by the page that must be among the first three results: a guide may outrank it. */
const PROBLEMS = {
  [MESSAGES_PAGE]: [
    'lock timeout error',
    'lock not working',
    '409 conflict',
    '503 service unavailable',
    'ECONNREFUSED',
    'app hangs on startup',
    'process does not exit',
    'method returns undefined',
    'queue not processing messages',
  ],
  'docs/guides/production': ['AWS Lambda', 'redis goes down', 'kubernetes SIGTERM', 'vercel'],
  'docs/guides/monitoring': ['unlock manually', 'lock not released', 'force unlock'],
  'docs/reference/upgrading': ['zero downtime deploy'],
  'docs/reference/capacity': ['too many connections'],
  'docs/reference/console': ['admin dashboard UI'],
  'docs/reference/error-trackers': ['sentry'],
};

/** Other queries, with the page that must be first. */
const LOOKUPS = {
  zookeeper: 'docs/backends/zookeeper',
  pm2: 'docs/guides/getting-started',
  'graceful shutdown': 'docs/guides/production',
  LOCK_TIMEOUT: MESSAGES_PAGE,
  '@OncePerTick': 'api/jobs/OncePerTick',
  debou: 'docs/reference/recipes',
  webhok: 'docs/guides/once-per-key',
};

/** The messages of several words that open the entries of the troubleshooting page. */
function quotedMessages() {
  const entries = readFileSync(join(root, `${MESSAGES_PAGE}.md`), 'utf8').match(/^- (`[^`]+`(, )?)+/gm) ?? [];
  const quotes = entries.flatMap((entry) => [...entry.matchAll(/`([^`]+)`/g)].map(([, quote = '']) => quote));
  return quotes.filter((quote) => /\w \w/.test(quote));
}

/**
 * @param {readonly { name: string, page: string }[]} symbols every exported name, with its page
 * @returns {Promise<string[]>} the problems found
 */
export async function checkSearch(symbols) {
  const search = await loadSearch();
  const messages = quotedMessages();
  /** @type {(readonly [query: string, page: string, worstRank: number])[]} */
  const cases = [
    ...Object.entries(TASKS).flatMap(([page, queries]) => queries.map((query) => [query, page, 1])),
    ...Object.entries(PROBLEMS).flatMap(([page, queries]) => queries.map((query) => [query, page, 3])),
    ...Object.entries(LOOKUPS).map(([query, page]) => [query, page, 1]),
    ...messages.map((message) => [message, MESSAGES_PAGE, 1]),
    // Several entry points may export one name, and a lowercase name is also a topic of the manual.
    ...symbols.map(({ name, page }) => [name, page, /[A-Z]/.test(name) ? 3 : Infinity]),
  ];
  const problems = cases.flatMap(([query, page, worstRank]) => {
    const results = search(query);
    if (results.slice(0, worstRank).some((result) => result.page === page)) return [];
    return [`the search for "${query}" should find ${page}, but starts with ${results[0]?.id ?? 'nothing'}`];
  });
  if (messages.length === 0) problems.push(`${MESSAGES_PAGE} has no list of messages to search for`);
  console.log(`${cases.length - problems.length} of ${cases.length} searches find their page.`);
  return problems;
}
