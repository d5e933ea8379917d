/**
 * Faults × topologies × drivers. Each test runs one instance per driver and kind of client, concurrently. All must
 * recover, keep no more connections than before, and leave none after they stop.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import {
  clientKindsFor,
  WITHOUT_TIMEOUTS,
  type ClientKind,
  type ClientSettings,
} from './connection-faults/clients.js';
import { DEPLOYMENTS, type Deployment, type Topology } from './connection-faults/deployments.js';
import { Firewall, type Link, type Policy } from './connection-faults/firewall.js';
import { Instance } from './connection-faults/instance.js';

/** Longer than the 2.5 s in which a stalled connection is given up. */
const OUTAGE_MS = 3_500;
/** Longer than the longest pause between reconnects. */
const RECONNECT_MS = 1_200;

const TOPOLOGIES: readonly Topology[] = ['Sentinel', 'Cluster', 'Redlock', 'a single server'];
const WITH_FAILOVER = TOPOLOGIES.slice(0, 2);
const [SENTINEL, CLUSTER, REDLOCK, SINGLE] = [0, 1, 2, 3];

const unsampled = (all: readonly Topology[]): readonly Topology[] => (IS_SAMPLED ? [] : all);

let deployment: Deployment;
let instances: readonly Instance[] = [];

/** Waits for all instances, so that a failure names every driver that has the fault. */
async function each(work: (instance: Instance) => unknown): Promise<void> {
  const outcomes = await Promise.allSettled(instances.map(async (instance) => work(instance)));
  expect(outcomes.flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : []))).toEqual([]);
}

/** Keeps new connections from working, after ending the existing ones. */
function interrupt(policy: Policy): Promise<void> {
  return each(({ firewall }) => {
    firewall.setPolicy(policy);
    if (policy === 'black-holed') firewall.drop();
    else firewall.reset();
  });
}

async function outage(policy: Policy): Promise<void> {
  await interrupt(policy);
  // A health check opens connections of its own.
  await Promise.all([sleep(OUTAGE_MS), each((instance) => instance.checkHealth())]);
  await each(({ firewall }) => firewall.setPolicy('accepted'));
}

async function failOverAfter(strike: 'kill' | 'freeze'): Promise<void> {
  const primary = await deployment.primary();
  await deployment.failover?.after(primary, () => primary[strike]());
  await each((instance) => instance.expectLocking());
}

const isSubscriber = ({ hasSubscribed }: Link): boolean => hasSubscribed;
const carriesCommands = ({ hasRunScripts }: Link): boolean => hasRunScripts;

interface Fault {
  readonly name: string;
  /** The topologies to run on. */
  readonly on: readonly Topology[];
  /** Default: user-supplied clients have timeouts. The library's own subscribers must recover without them. */
  readonly settings?: ClientSettings;
  inject(): Promise<unknown>;
}

const FAULTS: readonly Fault[] = [
  {
    name: 'all connections are half-open',
    on: [...new Set([SENTINEL, CLUSTER].flatMap((index) => variants(TOPOLOGIES, index)))],
    inject: () => each(({ firewall }) => firewall.drop()),
  },
  {
    name: 'the command connections are half-open',
    on: unsampled(TOPOLOGIES),
    inject: () => each(({ firewall }) => firewall.drop(carriesCommands)),
  },
  {
    name: 'the subscriber connections are half-open',
    on: variants(TOPOLOGIES, SINGLE),
    settings: WITHOUT_TIMEOUTS,
    inject: () => each(({ firewall }) => firewall.drop(isSubscriber)),
  },
  {
    name: 'all connections are reset',
    on: unsampled(TOPOLOGIES),
    inject: () => each(({ firewall }) => firewall.reset()),
  },
  {
    name: 'the subscriber connections are reset',
    on: unsampled(TOPOLOGIES),
    settings: WITHOUT_TIMEOUTS,
    inject: () => each(({ firewall }) => firewall.reset(isSubscriber)),
  },
  {
    name: 'the subscribers reconnect into a black hole',
    on: variants(TOPOLOGIES, SENTINEL),
    settings: WITHOUT_TIMEOUTS,
    inject: () =>
      each(async (instance) => {
        const { firewall } = instance;
        firewall.setPolicy('black-holed');
        firewall.reset(isSubscriber);
        await instance.until(() => [...firewall.links].some(({ isDead }) => isDead), 'reconnects');
        await sleep(RECONNECT_MS);
        firewall.setPolicy('accepted');
      }),
  },
  { name: 'connections are refused', on: unsampled(TOPOLOGIES), inject: () => outage('refused') },
  {
    name: 'old and new connections are black-holed',
    on: unsampled(TOPOLOGIES),
    inject: () => outage('black-holed'),
  },
  {
    name: 'connection attempts are unanswered',
    on: unsampled(TOPOLOGIES),
    inject: () => outage('unanswered'),
  },
  {
    name: 'a primary restarts',
    on: variants(TOPOLOGIES, REDLOCK),
    inject: async () => (await deployment.primary()).restart(),
  },
  {
    name: 'a primary stalls',
    on: unsampled(TOPOLOGIES),
    inject: async () => {
      (await deployment.primary()).freeze();
      await sleep(OUTAGE_MS);
    },
  },
  {
    name: 'connections are reset while the first Sentinel or seed node stalls',
    on: unsampled(WITH_FAILOVER),
    inject: async () => {
      (await deployment.failover?.bystander())?.freeze();
      await each(({ firewall }) => firewall.reset());
      await each((instance) => instance.expectLocking());
    },
  },
  {
    name: 'a planned failover',
    on: unsampled(WITH_FAILOVER),
    inject: async () => deployment.failover?.planned(await deployment.primary()),
  },
  {
    name: 'the failover of a crashed primary',
    on: variants(WITH_FAILOVER, CLUSTER),
    inject: () => failOverAfter('kill'),
  },
  {
    name: 'the failover of a stalled primary',
    on: unsampled(WITH_FAILOVER),
    inject: () => failOverAfter('freeze'),
  },
];

const OUTAGES: readonly { readonly policy: Policy; readonly on: readonly Topology[] }[] = [
  { policy: 'refused', on: variants(TOPOLOGIES, REDLOCK) },
  { policy: 'black-holed', on: unsampled(TOPOLOGIES) },
  { policy: 'unanswered', on: variants(TOPOLOGIES, SINGLE) },
];

let uninstall: () => void;
beforeAll(() => {
  uninstall = Firewall.install();
});
afterAll(() => uninstall());

describe.each(TOPOLOGIES)('every driver on %s', (topology) => {
  const appliesHere = ({ on }: Pick<Fault, 'on'>): boolean => on.includes(topology);

  beforeAll(async () => {
    deployment = await DEPLOYMENTS[topology]();
  });
  afterEach(async () => {
    await each((instance) => instance.stop().finally(() => instance.firewall.close()));
    await deployment.heal();
  });
  afterAll(() => deployment.stop());

  async function create(kinds: readonly ClientKind[]): Promise<void> {
    instances = await Promise.all(kinds.map((kind) => Instance.create(kind, deployment)));
  }

  async function start(settings?: ClientSettings): Promise<void> {
    await create(clientKindsFor(topology, settings));
    await each((instance) => instance.startWithRetries().then(() => instance.settle()));
  }

  /** Also checks that no attempt completes or begins once the network works again. */
  async function expectNothingLeft(): Promise<void> {
    await each((instance) => instance.expectNoConnections());
    await each(({ firewall }) => firewall.setPolicy('accepted'));
    await sleep(RECONNECT_MS);
    await each((instance) => instance.expectNoConnections());
  }

  for (const fault of FAULTS.filter(appliesHere))
    it(`recovers without leaking a connection: ${fault.name}`, async () => {
      await start(fault.settings);
      await fault.inject();
      await deployment.heal();
      await each(async (instance) => {
        await instance.expectRecovery();
        // An ioredis cluster client stays connected to the former primary, which is now a replica.
        const keepsReplica =
          topology === 'Cluster' && fault.name.includes('failover') && instance.kind.name.includes('ioredis');
        await instance.expectNoMoreConnections(keepsReplica ? 1 : 0);
        await instance.stop();
        await instance.expectNoConnections();
      });
    });

  for (const { policy } of OUTAGES.filter(appliesHere)) {
    it(`leaves no connection if it stops while reconnects are ${policy}`, async () => {
      await start();
      const before = new Map(instances.map((instance) => [instance, instance.firewall.attempts]));
      await interrupt(policy);
      await each(async (instance) => {
        await instance.until(() => instance.firewall.attempts > before.get(instance)!, 'reconnects');
        await instance.stop();
      });
      await expectNothingLeft();
    });

    it(`leaves no connection if its first ones are ${policy}`, async () => {
      await create(clientKindsFor(topology).filter(({ supply }) => !supply));
      await interrupt(policy);
      await each((instance) => expect(instance.start()).rejects.toMatchObject({ certainty: 'unknown' }));
      await expectNothingLeft();
    });
  }

  if (topology === 'Redlock') {
    it('keeps restarted nodes from voting', async () => {
      instances = await Promise.all(
        clientKindsFor(topology).map((kind) => Instance.create(kind, deployment, { durable: false })),
      );
      await Promise.all(deployment.servers.map((server) => server.restart()));
      await each(async (instance) => {
        await instance.startWithRetries();
        await expect(instance.claim()).rejects.toThrow('it may have lost votes in a restart');
      });
    });

    it.each(variants(['black-holed', 'unanswered'] as const))(
      'has closed the first connection to a node when it stops, if that is %s',
      async (policy) => {
        const { port } = await deployment.primary();
        await create(clientKindsFor(topology).filter(({ supply }) => !supply));
        await each(async (instance) => {
          instance.firewall.setPolicy(policy, port);
          await instance.startWithRetries();
          await instance.stop();
          expect(instance.firewall.openSockets).toBe(0);
        });
        await expectNothingLeft();
      },
    );
  }
});
