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
