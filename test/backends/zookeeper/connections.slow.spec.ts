import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Server } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { createServer as createSecureServer } from 'node:tls';
import { readFile } from 'node:fs/promises';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { JuteWriter } from '../../../lib/backends/zookeeper/client/jute.js';
import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import { isGrant, type Grant, type LockSnapshot, type PendingClaim } from '../../../lib/spi/lock-backend.js';
import { systemClock, type Clock } from '../../../lib/common/time/clock.js';
import { Certificate } from '../../support/servers/certificate.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { freePort } from '../../support/network/ports.js';
import { until, untilReady } from '../../support/until.js';
import { ticketOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { endSession } from '../../support/backends/zookeeper-admin.js';

let server: ZookeeperServer;
beforeAll(async () => {
  server = await ZookeeperServer.start();
});
afterAll(() => server.stop());

function granted(answer: Grant | PendingClaim): Grant {
  if (isGrant(answer)) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer.busy)}`);
}

async function portOf(listener: Server): Promise<number> {
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  return (listener.address() as AddressInfo).port;
}

describe('a server', () => {
  it('with high latency is reached', async () => {
    await using far = await ZookeeperServer.start('tickTime=2000');
    await using fixture = new ZookeeperFixture(far);
    const wire = await fixture.proxy();
    wire.latencyMs = 200;
    const { backend } = await fixture.start(zookeeper(`127.0.0.1:${wire.port}`));
    granted(await backend.claim(fixture.claim()));
  });

  it('that repeatedly accepts and disconnects is retried with backoff', async () => {
    let greetings = 0;
    const flaky = createServer((socket) => {
      socket.on('error', () => undefined);
      socket.once('data', () => {
        greetings++;
        const greeting = new JuteWriter().int(0).int(30_000).long(7n).bytes(Buffer.alloc(16)).bool(false);
        socket.end(greeting.frame());
      });
    });
    const hosts = [{ host: '127.0.0.1', port: await portOf(flaky) }];
    const session = await Session.begin(
      { clock: systemClock, tls: undefined, login: undefined, hosts, timeoutMs: 30_000 },
      { onResumed: () => undefined, onExpired: () => undefined },
    );
    await sleep(1_000);
    session.disconnect();
    flaky.close();
    expect(greetings).toBeGreaterThan(2);
    expect(greetings).toBeLessThan(20);
  });

  it('that is unresponsive does not block shutdown', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    granted(await backend.claim(fixture.claim()));
    await backend.claim(fixture.claim({ queue: true }));
    proxy.pause();
    void backend.stop();
    // The session timeout alone would take ten seconds.
    await untilReady(() => proxy.connections === 0, 'the end of the connections', 6_000);
  });

  it('that is unresponsive is detected even if all timers fire late', async () => {
    await using fixture = new ZookeeperFixture(server);
    const wire = await fixture.proxy();
    const clock: Clock = {
      now: () => systemClock.now(),
      setTimer: (callback, delayMs, background) => systemClock.setTimer(callback, delayMs + 100, background),
    };
    const hosts = [{ host: '127.0.0.1', port: wire.port }];
    const session = await Session.begin(
      { clock, tls: undefined, login: undefined, hosts, timeoutMs: 1_500 },
      { onResumed: () => undefined, onExpired: () => undefined },
    );
    wire.pause();
    await until(() => session.host === undefined, 'it notices', 10_000);
    session.disconnect();
  });

  it('that rejects the auth scheme is not retried until the next request', async () => {
    await using strict = await ZookeeperServer.make(await freePort(), [], undefined, [
      'zookeeper.DigestAuthenticationProvider.enabled=false',
    ]);
    await strict.begin();
    await strict.untilUp();
    await using fixture = new ZookeeperFixture(strict);
    const failure = await failureOf(fixture.client({ username: 'locks', password: 'secret' }));
    expect(failure).toMatchObject({ message: expect.stringMatching(/does not accept the credentials/) });
  });

  it('provides its clock offset to each new session', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    granted(await backend.claim(fixture.claim({ ttlMs: 600_000 })));
    const ticket = ticketOn(proxy);
    await endSession(server.port, ticket);
    let snapshot: LockSnapshot | null | undefined;
    await until(async () => {
      snapshot = await backend.inspect(fixture.key).catch(() => undefined);
      return snapshot !== undefined && ticketOn(proxy).id !== ticket.id;
    }, 'a new session');
    expect(snapshot!.holders[0]!.expiresInMs).toBeLessThanOrEqual(600_000);
  });
});

describe('with TLS', () => {
  let certificate: Certificate;
  let port: number;
  let proxy: Server;
  beforeAll(async () => {
    certificate = await Certificate.issue();
    const [cert, key] = [await certificate.read(), await readFile(certificate.keyFile)];
    proxy = createSecureServer({ cert, key }, (near) => {
      const far = createConnection(server.port, '127.0.0.1');
      for (const socket of [near, far]) socket.on('error', () => undefined);
      near.pipe(far).pipe(near);
      near.on('close', () => far.destroy());
    });
    port = await portOf(proxy);
  });
  afterAll(async () => {
    proxy.close();
    await certificate.remove();
  });

  it.each(['localhost', '127.0.0.1'])('a server with a certificate for %s grants locks', async (host) => {
    await using fixture = new ZookeeperFixture(server);
    const ca = await certificate.read();
    const { backend } = await fixture.start(zookeeper(`${host}:${port}`, { tls: { ca } }));
    const grant = granted(await backend.claim(fixture.claim()));
    expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(await backend.nodes()).toMatchObject([{ state: 'up', role: 'standalone' }]);
    expect(await backend.release(grant)).toBe('released');
  });

  it.each([
    ['a certificate that nobody vouches for', () => port, true, /self-signed certificate.*supplies no CA/],
    ['a port that is not for TLS', () => server.port, true, /connect to its secureClientPort/],
    ['a port that is for TLS alone', () => port, false, /or requires TLS|rejects connections/],
  ])('%s is rejected with a descriptive error', async (_, portNow, tls, message) => {
    await using fixture = new ZookeeperFixture(server);
    const failure = await failureOf(fixture.start(zookeeper(`127.0.0.1:${portNow()}`, { tls })));
    expect(failure).toMatchObject({ message: expect.stringMatching(message) });
  });
});
