import { Controller, Get } from '@nestjs/common';
import { LeaderService } from 'nestjs-interlock';
import { CleanupService } from './cleanup.service';

@Controller('cleanup')
export class CleanupController {
  constructor(
    private readonly leaders: LeaderService,
    private readonly cleanup: CleanupService,
  ) {}

  @Get()
  status(): { leader: boolean; runs: number } {
    return { leader: this.leaders.isLeader(), runs: this.cleanup.runs };
  }
}
