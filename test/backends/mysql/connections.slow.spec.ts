import { afterAll, afterEach, beforeAll, describe, it } from '@jest/globals';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { Certificate } from '../../support/servers/certificate.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';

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

  it('use a Unix socket when one is configured', async () => {
    const [row] = await server.query('SELECT @@socket AS file');
    const { backend } = await trial.connect(
      // Nothing listens on this port.
      mysql({ socketPath: String(row?.['file']), port: 1, user: 'root', database: 'locks' }),
    );
    await granted(backend, trial.claim());
  });
});
