import { Body, Controller, Post } from '@nestjs/common';
import { IsString } from 'class-validator';
import { SeatsService } from './seats.service';

class SeatDto {
  @IsString() seat!: string;
}

@Controller()
export class SeatsController {
  constructor(private readonly seats: SeatsService) {}

  @Post('bookings')
  book(@Body() { seat }: SeatDto): Promise<void> {
    return this.seats.book(seat);
  }

  @Post('holds')
  hold(@Body() { seat }: SeatDto): object {
    return { seat };
  }
}
