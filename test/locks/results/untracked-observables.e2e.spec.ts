/** A file of its own, because request tracking stays installed in a process once an application has used it. */
import { expect, test } from '@jest/globals';
import { Controller, Get, SetMetadata } from '@nestjs/common';
import { defer, lastValueFrom, of } from 'rxjs';
import { currentLease, Locked, LockConfigurationError, LockModule } from 'nestjs-interlock';
import { serve } from '../../support/apps/http-app.js';

@Controller()
class Seats {
  @Get()
  @Locked('route')
  route() {
    return defer(() => of(currentLease()?.key));
  }

  @SetMetadata('graphql:resolve_property', true)
  @Locked('field')
  field() {
    return defer(() => of(currentLease()?.key));
  }

  @Locked('helper')
  helper() {
    return of('unused');
  }
}

test('with requestScope: false, only a handler may return an undeclared Observable', async () => {
  const imports = [LockModule.forRoot({ requestScope: false })];
  const { app, url } = await serve({ imports, controllers: [Seats] });
  expect(await (await fetch(url)).text()).toBe('route');
  expect(await lastValueFrom(await Promise.resolve(app.get(Seats).field()))).toBe('field');
  await expect(app.get(Seats).helper()).rejects.toThrow(LockConfigurationError);
});
