/**
 * The health specs of the first two releases play every fault, whichever tests are selected, and poll until a message
 * matches. A reworded message is therefore replaced: an excluded test would still hold up the others.
 * @type {import('./index.mjs').Release['replacements']}
 */
export const HEALTH_MESSAGES = Object.entries({
  'no answer within': 'no response within',
  'it wants a password': 'it requires a password',
  'which takes no writes': 'which rejects writes',
  ': it takes no writes': ': it is read-only',
}).map(([before, now]) => ({ file: 'support/troubled-servers.ts', before, now }));
