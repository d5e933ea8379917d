import type { Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { Certificate } from '../../support/servers/certificate.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

/** Resets each connection directly after the server's part of the TLS handshake, which follows its greeting. */
class HandshakeResettingProxy extends TcpProxy {
  static to(port: number): Promise<HandshakeResettingProxy> {
    return new HandshakeResettingProxy(port).listen();
  }

  protected join(client: Socket, server: Socket): void {
    let replies = 0;
    client.on('close', () => server.destroy()).pipe(server);
    server.on('data', (bytes) => {
      client.write(bytes);
      if (++replies === 2) client.resetAndDestroy();
    });
  }
}

describe('the connections of mysql()', () => {
  let certificate: Certificate;
  let trial: MysqlFixture;
  let server: MariadbServer;
  beforeAll(async () => {
    certificate = await Certificate.issue();
    const files = [`--ssl-cert=${certificate.file}`, `--ssl-key=${certificate.keyFile}`];
    server = await MariadbServer.start(...files);
    trial = new MysqlFixture(server);
  });
  afterEach(async () => {
    await trial.stopAll();
    await server.wipe();
  });
  afterAll(async () => {
    await trial.close();
    await certificate.remove();
  });

  it('use TLS when it is requested', async () => {
    await server.query("CREATE USER ann IDENTIFIED BY 'right' REQUIRE SSL");
    await server.query('GRANT ALL ON locks.* TO ann');
    const where = { host: 'localhost', port: server.port, database: 'locks', user: 'ann', password: 'right' };
    const { backend } = await trial.connect(mysql({ ...where, ssl: { ca: await certificate.read() } }));
    await granted(backend, trial.claim());
  });

  it('do not crash the process if they are reset during the TLS handshake', async () => {
    await using proxy = await HandshakeResettingProxy.to(server.port);
    const url = Object.assign(new URL(server.url), { port: proxy.port });
    const starting = trial.connect(mysql(url.href, { ssl: { ca: await certificate.read() } }));
    await expect(starting).rejects.toMatchObject({ certainty: 'unknown' });
  });

  it('use a Unix socket when one is configured', async () => {
    const [row] = await server.query('SELECT @@socket AS file');
    const { backend } = await trial.connect(
      // Nothing listens on this port.
      mysql({ socketPath: String(row?.['file']), port: 1, user: 'root', database: 'locks' }),
    );
    await granted(backend, trial.claim());
  });
});
