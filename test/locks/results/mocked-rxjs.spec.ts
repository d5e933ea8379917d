import { expect, jest, test } from '@jest/globals';
import * as rxjs from 'rxjs';

test('the package can be imported by a test that mocks RxJS', async () => {
  jest.unstable_mockModule('rxjs', () => ({ ...rxjs, of: jest.fn(), from: jest.fn() }));
  expect(await import('nestjs-interlock')).toHaveProperty('Locked');
});
