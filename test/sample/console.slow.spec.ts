import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { documentedLine, SampleRuns } from './sample-run.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

describe('The shop with a console', () => {
  it('prints the console URL and cleans up', async () => {
    const { code, output } = await samples.start('05', '--seconds', '2').run;

    expect(output).toMatch(documentedLine('05-console'));
    expect(output).toContain('✔ All replicas stopped.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('exits with code 0 on Ctrl-C', async () => {
    const { run, firstOutput, interrupt } = samples.start('05');
    await firstOutput;
    interrupt();
    const { code, output } = await run;

    expect(output).toContain('✔ All replicas stopped.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });
});
