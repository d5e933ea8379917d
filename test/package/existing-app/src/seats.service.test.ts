import { Test } from '@nestjs/testing';
import { getRepositoryToken } from '@nestjs/typeorm';
import { TestBed } from '@suites/unit';
import { Booking } from './booking.entity';
import { Ledger } from './ledger';
import { SeatsService } from './seats.service';

const TOKEN = getRepositoryToken(Booking);
const bookings = { existsBy: jest.fn(), save: jest.fn(), count: jest.fn() };
const ledger = { record: jest.fn() };

const FACTORIES: Record<string, () => Promise<SeatsService>> = {
  new: async () => new SeatsService(bookings as never, ledger as never),
  async 'a testing module'() {
    const providers = [
      SeatsService,
      { provide: TOKEN, useValue: bookings },
      { provide: Ledger, useValue: ledger },
    ];
    return (await Test.createTestingModule({ providers }).compile()).get(SeatsService);
  },
  async useMocker() {
    const builder = Test.createTestingModule({ providers: [SeatsService] });
    return (await builder.useMocker((token) => (token === TOKEN ? bookings : ledger)).compile()).get(
      SeatsService,
    );
  },
  async Suites() {
    return (await TestBed.solitary(SeatsService).mock(TOKEN).final(bookings).compile()).unit;
  },
};

beforeEach(() => jest.resetAllMocks());

describe.each(Object.entries(FACTORIES))('a service from %s', (_, create) => {
  it('books a free seat', async () => {
    await (await create()).book('7');
    expect(bookings.save).toHaveBeenCalledWith({ seat: '7' });
  });

  it('counts the bookings for its report', async () => {
    jest.spyOn(console, 'log').mockReturnValue();
    await (await create()).report();
    expect(bookings.count).toHaveBeenCalledTimes(1);
  });
});
