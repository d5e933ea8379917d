import previous from './0.7.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.8',
  commit: 'f142b587',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [
    {
      file: 'companions/graphql-matrix.slow.spec.ts',
      titles: ['has no key'],
      note: 'The first one on each route logs a warning',
    },
    {
      file: 'jobs/user-code.slow.spec.ts',
      titles: ['raise one alert under waitForCompletion'],
      internal: 'a shutdown beside a hung run, for which @nestjs/schedule 12.0.4 waits',
    },
    {
      file: '**/closed-client.*',
      titles: [
        'in onModuleDestroy during a request is reported',
        'in onModuleDestroy, before the last request has ended, is told of',
      ],
      note: 'the locks finish on a connection of their own',
    },
    {
      file: 'companions/typeorm-shutdown.slow.spec.ts',
      note: 'It waits for the running work before your `onApplicationShutdown` hooks',
    },
    {
      file: 'module/supplied-client.e2e.slow.spec.ts',
      titles: [
        'work and requests finish before the client is closed',
        'the client gets its methods back',
        'while the close of the client waits',
        'does not make the client close first',
        'does not wait for a pause',
        'a consumer gets its locks during a close that nobody awaits',
        'do not wait in a hook',
        'logs its 1 errors',
        'calls no method of a provider that is a proxy',
      ],
      note: 'no longer waits for a pause in the work',
    },
    {
      file: '**/once-per-tick.*',
      titles: ['runs each tick once, with a second instance or an alias'],
      internal: 'a timer for an alias, which @nestjs/schedule 12.0.4 no longer creates',
    },
    {
      file: 'locks/handlers/{interceptor-http,messages}.*',
      titles: ['so the handler is not run and the status is 500', 'without the key value is rejected'],
      note: 'gets status 400 instead of 500',
    },
  ],
};
