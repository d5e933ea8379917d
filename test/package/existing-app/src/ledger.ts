import { Injectable, type OnModuleDestroy } from '@nestjs/common';
import { DataSource } from 'typeorm';

/** A database client that the application connects and closes itself, like the usual `PrismaService`. */
@Injectable()
export class Ledger implements OnModuleDestroy {
  private readonly database = new DataSource({ type: 'postgres', url: process.env.DATABASE_URL });

  async onModuleInit() {
    await this.database.initialize();
    await this.database.query('CREATE TABLE IF NOT EXISTS ledger (seat text)');
  }

  async onModuleDestroy() {
    await this.database.destroy();
  }

  async record(seat: string): Promise<void> {
    await this.database.query('INSERT INTO ledger VALUES ($1)', [seat]);
  }
}
