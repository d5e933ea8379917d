import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from '@jest/globals';

const here = dirname(fileURLToPath(import.meta.url));

it('shows the tested backend verbatim in docs/backends/custom.md', () => {
  const page = readFileSync(join(here, '../../docs/backends/custom.md'), 'utf8');
  const code = readFileSync(join(here, 'own-backend.spec.ts'), 'utf8');
  expect(page).toContain(`\`\`\`ts\n${code}\`\`\`\n`);
});
