import { describe, expect, it } from '@jest/globals';
import { isGrant, type BackendTraits, type Claim } from '../../lib/spi/lock-backend.js';
import { changed, setUp } from '../support/apps/rig.js';

/** A service whose server grants the tokens, after the delays, that the test chooses. */
function fixture(fence: BackendTraits['fence'] = 'strict') {
  const responses: { token: bigint; delayMs: number }[] = [];
  const rig = setUp({
    between: (backend) =>
      changed(backend, {
        traits: { ...backend.traits, fence },
        async claim(claim: Claim) {
          const { token = 0n, delayMs = 0 } = responses.shift() ?? {};
          const response = await backend.claim(claim);
          if (delayMs > 0) await rig.sleep(delayMs);
          return isGrant(response) ? { ...response, fence: token } : response;
        },
      }),
  });
  const grant = (key: string, token: bigint, delayMs = 0): Promise<void> => {
    responses.push({ token, delayMs });
    return rig.locks.using(key, { mode: 'shared' }, () => undefined);
  };
  return {
    clock: rig.clock,
    grant,
    async grantInTurn(...grants: [string, bigint][]) {
      for (const [key, token] of grants) {
        await rig.clock.advance(2_000);
        await grant(key, token);
      }
    },
    warnings: () =>
      rig.events.flatMap((event) => (event.type === 'backend-error' ? event.error.message : [])),
  };
}

describe('a fencing token that does not increase', () => {
  it('is reported once per data loss, however many keys it affects', async () => {
    const { grantInTurn, warnings } = fixture();
    await grantInTurn(['a', 50n], ['b', 51n], ['a', 3n], ['b', 4n], ['a', 5n]);
    expect(warnings()).toEqual([expect.stringContaining('went backwards: "a" was granted 3 after 50')]);
    await grantInTurn(['a', 5n]);
    expect(warnings()).toHaveLength(2);
  });

  it('is not reported across keys', async () => {
    const { grantInTurn, warnings } = fixture();
    await grantInTurn(['a', 50n], ['b', 1n]);
    expect(warnings()).toEqual([]);
  });

  it('is not reported when concurrent responses arrive out of order', async () => {
    const { clock, grant, warnings } = fixture();
    const both = Promise.all([grant('a', 1n, 50), grant('a', 2n)]);
    await clock.advance(100);
    await both;
    expect(warnings()).toEqual([]);
  });

  it('is not reported on a backend without fencing tokens', async () => {
    const { grantInTurn, warnings } = fixture('none');
    await grantInTurn(['a', 50n], ['a', 1n]);
    expect(warnings()).toEqual([]);
  });

  it('is remembered only for recently used keys', async () => {
    const { grant, grantInTurn, warnings } = fixture();
    await grant('old', 50n);
    for (let n = 1n; n <= 2_100n; n++) await grant(n % 500n === 0n ? 'recurring' : `key-${n}`, 50n + n);
    await grantInTurn(['old', 1n], ['recurring', 2n]);
    expect(warnings()).toEqual([expect.stringContaining('"recurring"')]);
  });
});
