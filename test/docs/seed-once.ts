import { Injectable, type OnModuleInit } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';
import { Pool } from 'pg';

const PLANS = ['free', 'team', 'company'];

@Injectable()
export class PlanSeed implements OnModuleInit {
  constructor(
    private readonly locks: LockService,
    private readonly pool: Pool,
  ) {}

  async onModuleInit(): Promise<void> {
    await this.locks.using('seed:plans', { wait: '10m' }, async (lease) => {
      const { rowCount } = await this.pool.query(`SELECT FROM done WHERE name = 'seed:plans'`);
      if (rowCount !== 0) return;
      for (const plan of PLANS) {
        lease.assertHeld();
        await this.pool.query('INSERT INTO plans (name) VALUES ($1) ON CONFLICT DO NOTHING', [plan]);
      }
      await this.pool.query(`INSERT INTO done (name) VALUES ('seed:plans')`);
    });
  }
}
