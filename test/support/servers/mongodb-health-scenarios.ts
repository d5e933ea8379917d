/** Separate from health-scenarios.ts, which tests import that must also run without mongod. */
import { mongodb } from 'nestjs-interlock/mongodb';
import { ALONE, FAILS_OVER, HEALTHY, SECRET, type HealthTopology } from './health-scenarios.js';
import { MongodbReplicaSet } from './mongodb-replica-set.js';
import { MongodbServer } from './mongodb-server.js';

const NOT_LISTENING = 'a server that loads does not listen yet';

function replicaSet(): HealthTopology {
  let set: MongodbReplicaSet;
  let killed: MongodbServer[];
  return {
    title: 'a MongoDB replica set',
    open: async () => {
      set = await MongodbReplicaSet.start();
    },
    backend: () => mongodb(set.url),
    scenarios: {
      'nothing is wrong': HEALTHY,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 3 servers are down/,
        begin: async () => (await set.secondaries())[0]?.freeze(),
        end: () => Promise.all(set.servers.map((server) => server.thaw())),
      },
      'a server that the locks need is frozen': 'any majority will do',
      'most of the servers are dead': {
        is: 'down',
        begin: async () => {
          killed = await set.secondaries();
          await Promise.all(killed.map((server) => server.kill()));
        },
        end: () => Promise.all(killed.map((server) => server.restart())),
      },
      'the password is not right any more': 'the standalone server covers it',
      'the data is being loaded': NOT_LISTENING,
      'the server takes no writes': FAILS_OVER,
    },
    close: () => set.stop(),
  };
}

function standalone(): HealthTopology {
  let server: MongodbServer;
  let username: string;
  const setPassword = (pwd: string): Promise<unknown> =>
    server.db.command({ updateUser: username, pwd, writeConcern: { j: true } });
  return {
    title: 'a standalone MongoDB',
    open: async () => {
      server = await MongodbServer.start();
      ({ username } = await server.enableAuth());
      await setPassword(SECRET);
    },
    backend: () => mongodb(server.urlFor({ username, password: SECRET })),
    scenarios: {
      'nothing is wrong': HEALTHY,
      'a server that the locks can do without is frozen': ALONE,
      'a server that the locks need is frozen': {
        is: 'down',
        says: /no response within/,
        begin: () => server.freeze(),
        end: () => server.thaw(),
      },
      'most of the servers are dead': {
        is: 'down',
        says: /ECONNREFUSED/,
        begin: () => server.kill(),
        end: () => server.restart(),
      },
      'the password is not right any more': {
        is: 'down',
        says: /password|Authentication failed/,
        begin: async () => {
          await setPassword('another');
          // Open connections stay authenticated.
          await server.restart();
        },
        end: () => setPassword(SECRET),
      },
      'the data is being loaded': NOT_LISTENING,
      'the server takes no writes': {
        is: 'down',
        begin: () => server.admin({ fsync: 1, lock: true }),
        end: () => server.admin({ fsyncUnlock: 1 }),
      },
    },
    close: () => server.stop(),
  };
}

export const MONGODB_HEALTH_TOPOLOGIES: readonly HealthTopology[] = [standalone(), replicaSet()];
