import { setTimeout as sleep } from 'node:timers/promises';
import { GoneException, Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { InjectRepository } from '@nestjs/typeorm';
import { Repository } from 'typeorm';
import { Booking } from './booking.entity';
import { Ledger } from './ledger';

@Injectable()
export class SeatsService {
  constructor(
    @InjectRepository(Booking) private readonly bookings: Repository<Booking>,
    private readonly ledger: Ledger,
  ) {}

  async book(id: string): Promise<void> {
    if (await this.bookings.existsBy({ seat: id })) throw new GoneException('This seat is booked.');
    await sleep(200); // the payment
    await this.bookings.save({ seat: id });
    await this.ledger.record(id);
  }

  @Cron('* * * * * *')
  async report(): Promise<void> {
    console.log(`Bookings: ${await this.bookings.count()}`);
  }
}
