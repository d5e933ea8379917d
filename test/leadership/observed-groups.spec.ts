import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import type { LeaderService } from 'nestjs-interlock';
import { firstValueFrom } from 'rxjs';
import { ElectionFixture } from '../support/apps/election-fixture.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

it.each<[string, (leaders: LeaderService) => Promise<object | null>]>([
  ['whoLeads', (leaders) => leaders.whoLeads('tenant')],
  ['leader$', (leaders) => firstValueFrom(leaders.leader$('tenant'))],
])('keeps nothing of a group that %s has only observed', async (_name, observe) => {
  const fixture = new ElectionFixture();
  const [leader, observer] = [await fixture.member({}), await fixture.member({})];
  await leader.leaders.waitForLeadership({ group: 'tenant' });
  const seen = await observe(observer.leaders).then((one) => new WeakRef(one as object));
  await setImmediate();
  collectGarbage();
  expect(seen.deref()).toBeUndefined();
  expect(await observe(observer.leaders)).toMatchObject({ identity: leader.name });
});

it('emits an election at once to an observer from before the instance was a candidate', async () => {
  const fixture = new ElectionFixture();
  const { leaders, name } = await fixture.member({});
  const changes = leaders.leader$('tenant');
  const seen: unknown[] = [];
  await leaders.whoLeads('tenant');
  changes.subscribe((leader) => void seen.push(leader?.identity));
  await leaders.whoLeads('tenant');
  await leaders.waitForLeadership({ group: 'tenant' });
  expect(seen).toEqual([undefined, name]);
});

it('shares one request among concurrent reads of an observed group', async () => {
  const { leaders, backend } = await new ElectionFixture().member({});
  await Promise.all([leaders.whoLeads('tenant'), leaders.whoLeads('tenant')]);
  expect(backend.calls.filter(({ method }) => method === 'inspect')).toHaveLength(1);
});
