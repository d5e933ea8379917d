import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Type } from '@nestjs/common';
import { afterAll, expect, test } from '@jest/globals';
import { sleep } from '../../lib/common/time/timeouts.js';
import type { Instance } from '../models/jobs/cluster.js';
import { ClusterFixture, hang } from '../jobs/support/cluster-fixture.js';
import { root, sectionOf } from './pages.js';

mkdirSync(join(root, '.tmp'), { recursive: true });
const folder = mkdtempSync(join(root, '.tmp', 'debounce-'));
const file = join(folder, 'debounce.ts');
writeFileSync(
  file,
  /^```ts\n(.*?)^```$/ms.exec(sectionOf('docs/reference/recipes.md', 'Debounce'))?.[1] ?? '',
);
const { Reindexer, SearchIndex } = (await import(file)) as {
  Reindexer: Type<{ changed(product: string): Promise<void> }>;
  SearchIndex: Type;
};
const fixture = new ClusterFixture();

afterAll(() => rmSync(folder, { recursive: true, force: true }));

test.each(['succeeds', 'fails', 'crashes'])(
  'the debounce recipe indexes the last change, made during a run that %s',
  async (ending) => {
    let version = 0;
    let runs = 0;
    const indexed: number[] = [];
    const providersOf = (instance: Instance) => {
      const update = async (): Promise<void> => {
        const [read, isFirst] = [version, ++runs === 1];
        await sleep(instance, isFirst ? 7_000 : 1_000);
        if (isFirst && ending === 'fails') throw new Error('the index is down');
        if (isFirst && ending === 'crashes') return (instance.crash(), hang());
        indexed.push(read);
      };
      return [Reindexer, { provide: SearchIndex, useValue: { update } }];
    };
    const instances = [await fixture.start(providersOf), await fixture.start(providersOf)];
    const changeOnBoth = (): Promise<unknown> =>
      fixture.cluster.finish(
        Promise.all(instances.map(({ app }) => (version++, app.get(Reindexer).changed('7')))),
      );
    for (const pauseMs of [500, 500, 4_000, 500, 60_000]) {
      await changeOnBoth();
      await fixture.pass(pauseMs);
    }
    expect([runs, indexed]).toEqual([2, ending === 'succeeds' ? [6, 10] : [10]]);
    // The later change replaces the retry, so the failure is reported.
    expect(fixture.alerts).toHaveLength(ending === 'succeeds' ? 0 : 1);
  },
);
