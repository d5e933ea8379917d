/** The part of observe-app.ts that opens transactions on PostgreSQL. */
import { Controller, Inject, Injectable, Module, Param, Post } from '@nestjs/common';
import { PrismaPg } from '@prisma/adapter-pg';
import { DataSource } from 'typeorm';
import { Locked, LockService } from '../../../lib/index.js';
import { generatePrismaClient } from '../prisma-client.js';
import { serverUrl } from '../replica.js';

interface Prisma {
  $transaction<T>(work: () => Promise<T>, options: object): Promise<T>;
}

const PrismaClient = generatePrismaClient<new (options: object) => Prisma>('postgresql');

@Injectable()
class Stock {
  @Locked('stock:<id>')
  async reserve(id: string): Promise<string> {
    return id;
  }
}

@Controller('transactions')
class Transactions {
  constructor(
    private readonly stock: Stock,
    private readonly locks: LockService,
    private readonly typeorm: DataSource,
    @Inject(PrismaClient) private readonly prisma: Prisma,
  ) {}

  /** Counts the holders of a lock whose method has returned inside a transaction. */
  @Post(':library')
  open(@Param('library') library: string): Promise<number> {
    const work = async (): Promise<number> => {
      await this.stock.reserve(library);
      return (await this.locks.inspect(`stock:${library}`))?.holders.length ?? 0;
    };
    if (library === 'typeorm') return this.typeorm.transaction(work);
    return this.prisma.$transaction(work, { maxWait: 60_000, timeout: 60_000 });
  }
}

@Module({
  controllers: [Transactions],
  providers: [
    Stock,
    {
      provide: DataSource,
      useFactory: () => new DataSource({ type: 'postgres', url: serverUrl }).initialize(),
    },
    { provide: PrismaClient, useFactory: () => new PrismaClient({ adapter: new PrismaPg(serverUrl) }) },
  ],
})
export class OrmModule {}
