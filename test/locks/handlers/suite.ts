import { describe, expect, test } from '@jest/globals';
import { recordLog } from '../../support/apps/log-recorder.js';
import { IS_SAMPLED } from '../../support/variants.js';
import { Comparison } from './compare.js';
import { SETUPS } from './setups.js';
import type { Transport } from './transport.js';

/** A sampled run takes every so many setups and handlers, at offsets that move from transport to transport. */
const SETUP_STEP = 4;
const CELL_STEP = 7;

/** Nest 10 logs this with or without the package, when a handler fails after its content type was set. */
const NEST_10_WARNING = /^Content-Type doesn't match Reply body/;
/** A client also leaves before a once-per-key handler returns its generator, which then never runs. */
const UNREAD_GENERATOR = /^The client left before Nest had read the generator of /;

export function describeTransports(transports: readonly Transport[]): void {
  const log = recordLog();
  describe.each(transports.map((transport, column) => ({ ...transport, column })))(
    'on $name',
    (transport) => {
      const isChosen = (index: number, step: number): boolean =>
        !IS_SAMPLED || (index - transport.column) % step === 0;
      const comparison = new Comparison(transport, (_, index) => isChosen(index, CELL_STEP));

      test.each(SETUPS.filter((_, index) => isChosen(index, SETUP_STEP)))(
        'a handler behaves as in plain Nest with $name',
        async (setup) => {
          expect(await comparison.differencesOf(setup)).toEqual([]);
          const isExpected = (line: string): boolean =>
            NEST_10_WARNING.test(line) || (setup.name.includes('OncePerKey') && UNREAD_GENERATOR.test(line));
          expect(log.warn.filter((line) => !isExpected(line))).toEqual([]);
        },
      );
    },
  );
}
