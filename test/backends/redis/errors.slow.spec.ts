import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-interlock';
import { redis } from '../../../lib/backends/redis/index.js';
import { redisError } from '../../../lib/backends/redis/redis-error.js';
import { Certificate } from '../../support/servers/certificate.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { freeClusterPort, freePort } from '../../support/network/ports.js';
import { failureOf, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';

describe('Redis server errors', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open(
      '--enable-debug-command',
      'local',
      '--busy-reply-threshold',
      '50',
      '--enable-protected-configs',
      'yes',
    );
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  const set = (...settings: string[]): Promise<unknown> =>
    fixture.admin.config('SET', ...(settings as [string, string]));

  const cases = [
    {
      code: 'NOREPLICAS',
      remedy: 'too few of its replicas are reachable',
      begin: () => set('min-replicas-to-write', '3'),
      end: () => set('min-replicas-to-write', '0'),
    },
    {
      code: 'MISCONF',
      remedy: 'it rejects writes because it cannot save to disk',
      begin: async () => {
        await set('save', '3600 1');
        await failToSave();
      },
      end: async () => {
        await set('save', '', 'stop-writes-on-bgsave-error', 'no');
        await set('stop-writes-on-bgsave-error', 'yes');
      },
    },
    {
      code: 'BUSY',
      remedy: 'it is busy with a long script',
      begin: async () => {
        const client = fixture.admin.duplicate();
        client.on('error', () => undefined);
        client.eval('while true do end', 0).catch(() => client.disconnect());
        await new Promise((resolve) => {
          setTimeout(resolve, 200);
        });
      },
      end: async () => {
        await fixture.admin.script('KILL');
        const answers = (): Promise<boolean> =>
          fixture.admin.get('any').then(
            () => true,
            () => false,
          );
        await until(answers, 'the end of the script');
      },
    },
    {
      code: 'NOPERM',
      remedy: "the user's ACL does not allow it",
      begin: () => fixture.admin.call('ACL', 'SETUSER', 'default', '-evalsha'),
      end: () => fixture.admin.call('ACL', 'SETUSER', 'default', '+evalsha'),
    },
  ];

  it.each(cases)('reports $code as denied, with a remedy', async ({ code, remedy, begin, end }) => {
    const { backend } = await fixture.connect();
    await begin();
    try {
      const { certainty, message } = await failureOf(backend.claim(fixture.claim()));
      expect(message).toContain(`${remedy} (${code}`);
      expect(certainty).toBe('denied');
    } finally {
      await end();
    }
    await granted(backend, fixture.claim());
  });

  it('names the key pattern that an ACL lacks, and locks once it is added', async () => {
    const { backend } = await fixture.connect();
    const claim = fixture.claim();
    const [prefix] = claim.key.split(':');
    await fixture.admin.call('ACL', 'SETUSER', 'default', 'resetkeys', `~${prefix}:*`);
    try {
      const { message } = await failureOf(backend.claim(claim));
      const [, pattern = ''] = /add the pattern (\S+),/.exec(message) ?? [];
      expect(pattern).toBe(`~{${prefix}*`);
      await fixture.admin.call('ACL', 'SETUSER', 'default', pattern);
      await granted(backend, fixture.claim());
    } finally {
      await fixture.admin.call('ACL', 'SETUSER', 'default', 'allkeys');
    }
  });

  it('reports LOADING as denied, with a remedy', async () => {
    await using server = await RedisServer.start(
      '--enable-debug-command',
      'local',
      '--key-load-delay',
      '1000',
      '--loading-process-events-interval-bytes',
      '1024',
    );
    await server.call('DEBUG', 'POPULATE', '3000');
    await server.call('SAVE');
    const { backend } = await fixture.connect(redis(server.url));
    // Loading the snapshot takes about three seconds.
    const reload = server.call('DEBUG', 'RELOAD', 'NOSAVE').catch(() => undefined);
    let failure;
    do failure = await backend.claim(fixture.claim()).then(() => undefined, failed);
    while (!failure);
    expect(failure.message).toContain('it is still loading its data (LOADING');
    expect(failure).toMatchObject({ certainty: 'denied' });
    await reload;
  });

  it('explains the connection limit', async () => {
    const before = await fixture.admin.config('GET', 'maxclients');
    await set('maxclients', '1');
    try {
      // retryable, because old instances may still hold their connections
      expect((await failureOf(fixture.connect())).certainty).toBe('unknown');
      await expect(
        new LockService(redis(fixture.server.url), { prefix: 'interlock', startTimeout: '3s' }).start(),
      ).rejects.toThrow('it has reached its connection limit: raise maxclients');
    } finally {
      await set('maxclients', String(before[1]));
    }
  });

  it('explains the connection limit of a cluster node', async () => {
    await using node = await RedisServer.start('--cluster-enabled', 'yes');
    const busy = new Redis(node.port);
    await busy.config('SET', 'maxclients', '1');
    try {
      // The reply is lost if the server closes the connection too early.
      const isTold = async (): Promise<boolean> => {
        const { message } = await failureOf(fixture.connect(redis({ cluster: [node.url] })));
        return message.includes('it has reached its connection limit: raise maxclients (ERR max');
      };
      await until(isTold, 'the reason');
    } finally {
      busy.disconnect();
    }
  });

  it('explains a user-supplied client in subscriber mode', async () => {
    const mine = new Redis({ port: fixture.server.port, protocol: 2 } as object);
    await mine.subscribe('news');
    try {
      const { certainty, message } = await failureOf(fixture.connect(redis(mine)));
      expect(message).toContain('cannot be used: the supplied client is in subscriber mode');
      expect(certainty).toBe('denied');
    } finally {
      mine.disconnect();
    }
  });

  it('recognizes error codes after a client or server prefix', () => {
    const certaintyOf = (message: string): string =>
      redisError('claim a', 'here', new Error(message)).certainty;
    const inScript =
      'ERR Error running script (call to f_6b1bf486c81ceb7edf3c093f4c48582e38c0e791): @user_script:1: @user_script: 1:';
    expect(certaintyOf(`${inScript} -READONLY You can't write against a read only replica.`)).toBe('denied');
    expect(certaintyOf(`${inScript} -OOM command not allowed when used memory > 'maxmemory'.`)).toBe(
      'denied',
    );
    expect(certaintyOf(`${inScript} OOM command not allowed when used memory > 'maxmemory'.`)).toBe('denied');
    expect(certaintyOf(`${inScript} Script attempted to access a non local key`)).toBe('unknown');
    const tooMany = 'Too many Cluster redirections. Last error:';
    expect(certaintyOf(`${tooMany} ReplyError: TRYAGAIN Multiple keys request`)).toBe('denied');
    expect(certaintyOf(`${tooMany} Error: Connection is closed.`)).toBe('unknown');
    expect(certaintyOf('Connection is closed.')).toBe('unknown');
    expect(certaintyOf('ERR something new')).toBe('unknown');
  });

  /** A snapshot that cannot be written: its folder is gone. */
  async function failToSave(): Promise<void> {
    const [, folder] = (await fixture.admin.config('GET', 'dir')) as [string, string];
    await fixture.admin.config('SET', 'dir', '/proc/self').catch(() => undefined);
    await fixture.admin.bgsave();
    const failed = async (): Promise<boolean> =>
      (await fixture.admin.info('persistence')).includes('rdb_last_bgsave_status:err');
    for (let i = 0; i < 100 && !(await failed()); i++) {
      await new Promise((resolve) => {
        setTimeout(resolve, 20);
      });
    }
    await fixture.admin.config('SET', 'dir', folder);
  }
});

describe('TLS to a Redis server', () => {
  let certificate: Certificate;
  beforeAll(async () => {
    certificate = await Certificate.issue();
  });
  afterAll(() => certificate.remove());

  it('accepts a trusted certificate and explains an untrusted one', async () => {
    const files = ['--tls-cert-file', certificate.file, '--tls-key-file', certificate.keyFile];
    const fixture = await RedisFixture.open('--tls-port', '0', '--tls-auth-clients', 'no', ...files);
    try {
      const [port] = await freeTlsPort(fixture);
      const { message } = await failureOf(fixture.connect(redis(`rediss://localhost:${port}`)));
      expect(message).toContain('its certificate is not trusted: pass the issuing CA in `tls: { ca }`;');
      expect(message).toContain('supplies no CA, `tls: { rejectUnauthorized: false }`');
      await fixture.connect(redis(`rediss://localhost:${port}`, { tls: { rejectUnauthorized: false } }));
      const ca = await certificate.read();
      const { backend } = await fixture.connect(redis({ host: 'localhost', port, tls: { ca } }));
      await granted(backend, fixture.claim());
    } finally {
      await fixture.close();
    }
  });

  it.each([
    ['has expired', 'DNS:localhost', 'its certificate has expired or is not yet valid: renew it'],
    [
      'names another host',
      'DNS:elsewhere.test',
      'its certificate is for another host: connect with the host name',
    ],
  ])('explains that a certificate %s, also in a cluster', async (what, names, why) => {
    const port = await freeClusterPort();
    const own = await Certificate.issue(names);
    if (what === 'has expired') await own.expire();
    const files = [
      '--tls-cert-file',
      own.file,
      '--tls-key-file',
      own.keyFile,
      '--tls-ca-cert-file',
      own.file,
    ];
    const tlsPort = port + 5_000;
    const settings = ['--tls-port', String(tlsPort), '--tls-auth-clients', 'no', ...files];
    const fixture = await RedisFixture.over(await RedisServer.launch({ port, settings }));
    try {
      const tls = { ca: await own.read() };
      const cluster = [`rediss://localhost:${tlsPort}`];
      for (const target of [
        { host: 'localhost', port: tlsPort, tls },
        { cluster, redisOptions: { tls } },
      ])
        expect(await failureOf(fixture.connect(redis(target)))).toEqual({
          message: expect.stringContaining(why),
          certainty: 'denied',
        });
    } finally {
      await fixture.close();
      await own.remove();
    }
  });

  it('explains that the server does not support TLS', async () => {
    const fixture = await RedisFixture.open();
    try {
      const { message } = await failureOf(
        fixture.connect(redis(`rediss://127.0.0.1:${fixture.server.port}`)),
      );
      expect(message).toContain(
        'it does not seem to support TLS on this port: use a redis:// address, without `tls` (',
      );
    } finally {
      await fixture.close();
    }
  });

  /** Opens a free TLS port on the running server. */
  async function freeTlsPort(fixture: RedisFixture): Promise<[number]> {
    const port = await freePort();
    await fixture.admin.config('SET', 'tls-port', String(port));
    return [port];
  }
});

function failed(error: unknown): { message: string; certainty: unknown } {
  const { message, certainty } = error as { message: string; certainty: unknown };
  return { message, certainty };
}
