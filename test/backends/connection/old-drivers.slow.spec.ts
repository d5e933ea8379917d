import { expect, it, jest } from '@jest/globals';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { mongodb } from '../../../lib/backends/mongodb/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { startError } from './start-backend.js';

class Connection {
  readonly stream = { readyState: 'open' };

  connect(): boolean {
    return this.stream.readyState === 'closed';
  }
}
jest.unstable_mockModule('pg', () => ({ default: { Connection } }));
jest.unstable_mockModule('mongodb', () => ({ default: { MongoClient: Object } }));
jest.unstable_mockModule('@grpc/grpc-js', () => ({}));
jest.unstable_mockModule('@grpc/proto-loader', () => ({}));

it('rejects a pg that would never connect', async () => {
  expect(await startError(postgres('postgres://db.invalid/shop', { schema: 'public' }))).toMatch(
    /^denied: The installed pg is too old/,
  );
});

it('rejects a MongoDB driver whose client has no parsed options', async () => {
  expect(await startError(mongodb('mongodb://db.invalid/shop'))).toMatch(
    /^denied: The installed mongodb is too old/,
  );
});

it('rejects a proto-loader without fromJSON', async () => {
  expect(await startError(etcd('db.invalid'))).toMatch(
    /^denied: The installed @grpc\/proto-loader is too old/,
  );
});
