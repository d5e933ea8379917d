import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { untilReady } from '../support/until.js';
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

  it('shows a stored job, and offers its handler for new ones', async () => {
    const { run, outputSoFar, interrupt } = samples.start('05');
    try {
      await untilReady(() => outputSoFar().includes('Ctrl-C'), 'the URL of the console');
      const [url = ''] = /http:\S+/.exec(outputSoFar()) ?? [];
      const read = async (path: string) => (await fetch(new URL(path, url))).json();
      expect(await read('job?name=statement:42')).toMatchObject({
        handler: 'statement',
        canReschedule: true,
      });
      expect(await read('handlers')).toEqual(['statement']);
    } finally {
      interrupt();
    }
    expect((await run).code).toBe(0);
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
