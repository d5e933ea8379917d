/** An instance for "Check your locks". Its routes are a correct one and the mistakes that the page must find. */
import 'reflect-metadata';
import { Body, ConflictException, Controller, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import pg from 'pg';
import { postgres } from '../../lib/backends/postgres/index.js';
import { Locked, LockModule } from '../../lib/index.js';

const url = process.env['DATABASE_URL'] ?? '';
const pool = new pg.Pool({ connectionString: url });
const keyOf = (seat: string): string => `seat:${seat.toLowerCase()}`;

async function checkFree(seat: string): Promise<string> {
  const { rowCount } = await pool.query('SELECT FROM sold WHERE seat = lower($1)', [seat]);
  if (rowCount) throw new ConflictException();
  return seat;
}

async function sell(seat: string): Promise<void> {
  await pool.query('INSERT INTO sold VALUES (lower($1))', [seat]);
}

@Controller()
class Bookings {
  @Post('correct')
  @Locked(keyOf)
  async correct(@Body('seat') seat: string): Promise<void> {
    await sell(await checkFree(seat));
  }

  @Post('unlocked')
  async unlocked(@Body('seat') seat: string): Promise<void> {
    await sell(await checkFree(seat));
  }

  @Post('pipe')
  @Locked(keyOf)
  async pipe(@Body('seat', { transform: checkFree }) seat: string): Promise<void> {
    await sell(seat);
  }

  @Post('exact')
  @Locked('seat:<seat>')
  async exact(@Body('seat') seat: string): Promise<void> {
    await sell(await checkFree(seat));
  }

  @Post('memory')
  @Locked(keyOf, { locks: 'local' })
  async memory(@Body('seat') seat: string): Promise<void> {
    await sell(await checkFree(seat));
  }
}

@Module({
  imports: [
    LockModule.forRoot({ strict: true, backend: postgres(url, { schema: 'locks' }), prefix: 'shop' }),
    LockModule.forRoot({ name: 'local' }),
  ],
  controllers: [Bookings],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
await app.listen(0, '127.0.0.1');
process.stdout.write(`${await app.getUrl()}\n`);
