/** Prints the differences from plain Nest: `main.ts [--transport text] [--setup text] [--handler text] [--mutant name]`. */
import 'reflect-metadata';
import { parseArgs } from 'node:util';
import { plantPatches } from '../../faults/patching.js';
import { MUTANTS } from './mutants.js';

const text = { type: 'string', default: '' } as const;
const { values } = parseArgs({ options: { transport: text, setup: text, handler: text, mutant: text } });
if (values.mutant) {
  const mutant = MUTANTS.find(({ name }) => name === values.mutant);
  if (!mutant) throw new Error(`There is no mutant "${values.mutant}".`);
  plantPatches(mutant.patches);
}
// These load the library, so they follow the patches.
const { Comparison } = await import('./compare.js');
const { GRPC } = await import('./grpc.js');
const { SETUPS } = await import('./setups.js');
const { EXPRESS, FASTIFY, GATEWAY, HTTP_2, NODE, SSE, TCP } = await import('./transports.js');

for (const transport of [EXPRESS, FASTIFY, NODE, HTTP_2, SSE, GATEWAY, ...TCP, ...GRPC]) {
  if (!transport.name.includes(values.transport)) continue;
  const comparison = new Comparison(transport, ({ name }) => name.includes(values.handler));
  if (comparison.cells.length === 0) continue;
  for (const setup of SETUPS.filter(({ name }) => name.includes(values.setup))) {
    const differences = await comparison.differencesOf(setup);
    console.log(
      [`${transport.name}, ${setup.name}: ${differences.length} differences`, ...differences].join('\n  '),
    );
    if (differences.length > 0) process.exitCode = 1;
  }
}
