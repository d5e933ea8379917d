import { describe, expect, it } from '@jest/globals';
import { RequestScope } from './request-scope.js';

describe('a request scope', () => {
  it('stays ended if work that has outlived it extends it', async () => {
    const scope = new RequestScope();
    await scope.run(() => undefined);
    scope.extend();
    expect(scope.isOpen).toBe(false);
  });
});
