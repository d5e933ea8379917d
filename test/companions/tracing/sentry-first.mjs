/** Loads Sentry before the code it instruments. Its transport sends nothing. */
import * as Sentry from '@sentry/nestjs';

Sentry.init({
  dsn: 'http://public@127.0.0.1/1',
  tracesSampleRate: 1,
  transport: () => ({ send: async () => ({}), flush: async () => true }),
});
