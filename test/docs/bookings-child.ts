/** An instance for "Check your locks". Its routes and jobs are correct ones and the mistakes that the page must find. */
import 'reflect-metadata';
import { Body, ConflictException, Controller, Injectable, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import pg from 'pg';
import { postgres } from '../../lib/backends/postgres/index.js';
import { LeaderOnly, Locked, LockModule, OncePerKey } from '../../lib/index.js';

const url = process.env['DATABASE_URL'] ?? '';
const pool = new pg.Pool({ connectionString: url });
const keyOf = (seat: string): string => `seat:${seat.toLowerCase()}`;

interface Seat {
  readonly id: string;
  readonly isSold: boolean;
}

async function loadSeat(id: string): Promise<Seat> {
  const { rowCount } = await pool.query('SELECT FROM sold WHERE seat = lower($1)', [id]);
  return { id, isSold: Boolean(rowCount) };
}

async function checkFree(seat: string): Promise<string> {
  if ((await loadSeat(seat)).isSold) throw new ConflictException();
  return seat;
}

async function sell(seat: string): Promise<void> {
  await pool.query('INSERT INTO sold VALUES (lower($1))', [seat]);
}

const countSold = async (): Promise<number> => (await pool.query('SELECT FROM sold')).rowCount ?? 0;

async function setSold(count: number): Promise<void> {
  await pool.query(`TRUNCATE sold; INSERT INTO sold SELECT generate_series(1, ${count})`);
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

  @Post('no-wait')
  @Locked(keyOf, { wait: 0 })
  async noWait(@Body('seat') seat: string): Promise<void> {
    await sell(await checkFree(seat));
  }

  /** Checks inside the lock, but on an entity that the pipe has loaded before it. */
  @Post('stale-entity')
  @Locked('seat:<seat.id>')
  async staleEntity(@Body('seat', { transform: loadSeat }) seat: Seat): Promise<void> {
    if (seat.isSold) throw new ConflictException();
    await sell(seat.id);
  }

  /** Adds one to a count that the pipe has read before the lock. */
  @Post('stale-count')
  @Locked('seat:a7')
  async staleCount(@Body('seat', { transform: countSold }) count: number): Promise<void> {
    await setSold(count + 1);
  }

  @Post('count')
  @Locked('seat:a7')
  async count(): Promise<void> {
    await setSold((await countSold()) + 1);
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

/** Each delivery of an event has its own number. */
@Controller('events')
class Events {
  @Post('correct')
  @OncePerKey('correct:<id>', { within: '1h' })
  async correct(@Body('id') id: string): Promise<void> {
    await sell(id);
  }

  @Post('undecorated')
  async undecorated(@Body('id') id: string): Promise<void> {
    await sell(id);
  }

  @Post('per-delivery')
  @OncePerKey('delivery:<delivery>', { within: '1h' })
  async perDelivery(@Body('id') id: string, @Body('delivery') delivery: string): Promise<void> {
    await sell(`${id} ${delivery}`);
  }

  @Post('per-type')
  @OncePerKey('type:<type>', { within: '1h' })
  async perType(@Body('id') id: string, @Body('type') type: string): Promise<void> {
    await sell(`${id} ${type}`);
  }
}

/** The work of both jobs fails. */
@Injectable()
class Reports {
  @Cron('0 0 1 1 *')
  @LeaderOnly()
  async throwing(): Promise<void> {
    await pool.query('SELECT FROM renamed');
  }

  @Cron('0 0 1 1 *')
  @LeaderOnly()
  async catching(): Promise<void> {
    await pool.query('SELECT FROM renamed').catch(() => undefined);
  }
}

@Module({
  imports: [
    LockModule.forRoot({ backend: postgres(url, { schema: 'locks' }), prefix: 'shop' }),
    LockModule.forRoot({ name: 'local' }),
    ScheduleModule.forRoot(),
  ],
  controllers: [Bookings, Events],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: false });
await app.listen(0, '127.0.0.1');
process.stdout.write(`${await app.getUrl()}\n`);
