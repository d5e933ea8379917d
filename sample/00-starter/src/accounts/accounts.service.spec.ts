import { Test, type TestingModule } from '@nestjs/testing';
import { LockTimeoutError } from 'nestjs-interlock';
import { LockDriver, LockTestingModule } from 'nestjs-interlock/testing';
import { AccountsService } from './accounts.service';

describe('AccountsService', () => {
  let module: TestingModule;
  let accounts: AccountsService;
  let driver: LockDriver;

  beforeEach(async () => {
    // driven() provides in-memory locks on a manual clock, both controlled through LockDriver.
    module = await Test.createTestingModule({
      imports: [LockTestingModule.driven()],
      providers: [AccountsService],
    }).compile();
    await module.init();
    accounts = module.get(AccountsService);
    driver = module.get(LockDriver);
  });

  afterEach(() => module.close());

  it('times out while another instance holds the lock on the account', async () => {
    await driver.occupy('account:42');

    await Promise.all([expect(accounts.sync(42)).rejects.toThrow(LockTimeoutError), driver.advance('10s')]);
  });

  it('is not blocked by the lock on a different account', async () => {
    await driver.occupy('account:42');

    await expect(accounts.sync(7)).resolves.toMatchObject({ accountId: 7 });
  });
});
