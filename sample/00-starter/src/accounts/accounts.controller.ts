import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { AccountsService, type SyncResult } from './accounts.service';

@Controller('accounts')
export class AccountsController {
  constructor(private readonly accounts: AccountsService) {}

  @Post(':id/sync')
  sync(@Param('id', ParseIntPipe) id: number): Promise<SyncResult> {
    return this.accounts.sync(id);
  }
}
