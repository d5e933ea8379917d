import previous from './0.11.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.12',
  commit: '33d83888',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [
    {
      file: 'locks/handlers/unobserved-gateways.*',
      titles: ['needs an interceptor from @nestjs/websockets 12.8 on'],
      note: 'A gateway handler no longer needs an interceptor',
    },
    {
      file: 'backends/zookeeper/features.*',
      titles: ['through a leader failover'],
      internal: 'a failover that outlasts the second within which two triggers are merged',
    },
  ],
};
