import { describe, expect, it } from '@jest/globals';
import { Report } from './report.js';

function setUp(counts = { cuts: 1, grants: 1, probes: 1 }) {
  const printed: string[] = [];
  let nowMs = 0;
  const report = new Report(
    () => ++nowMs,
    (text) => printed.push(text),
  );
  Object.assign(report.counts, counts);
  return { report, printed };
}

describe('the report of a run with random outages', () => {
  it('passes a run with cuts, grants and probes', () => {
    expect(setUp().report.summarize().verdict).toBe('passed');
  });

  it.each(['cuts', 'grants', 'probes'])('is void without %s', (name) => {
    const { report } = setUp({ cuts: 1, grants: 1, probes: 1, [name]: 0 });
    expect(report.summarize()).toMatchObject({ verdict: 'void', voidReasons: [`no ${name}`] });
  });

  it('is void after a timeout of the rival, and still prints a missed time limit', () => {
    const { report, printed } = setUp();
    report.violate('late-call', 'v1/a', 'using exceeds 5000 ms');
    expect(report.summarize().verdict).toBe('failed');
    report.rivalTimedOut('no response');
    expect(report.summarize().verdict).toBe('void');
    expect(printed[0]).toContain('VIOLATION late-call');
  });

  it('fails for two holders even if the rival has timed out', () => {
    const { report } = setUp();
    report.rivalTimedOut('no response');
    report.violate('two-holders', 'v1/a', '');
    expect(report.summarize().verdict).toBe('failed');
  });

  it('prints the latest events of the key with the cuts of its instance', () => {
    const { report, printed } = setUp();
    for (let nth = 0; nth < 100; nth++) report.note('v1/a', `event ${nth}`);
    report.note('v1', 'own cut');
    report.note('v11', 'other cut');
    report.note('v1/b', 'other key');
    report.note('v1/a', 'last event');
    report.violate('two-holders', 'v1/a', '');
    expect(printed[0]).toMatch(/event 99\n.*own cut\n.*last event$/);
    expect(printed[0]).not.toMatch(/other|event 0/);
  });
});
