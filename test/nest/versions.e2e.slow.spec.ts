import { expect, test } from '@jest/globals';
import { createRequire } from 'node:module';
import * as common from '@nestjs/common';
import * as core from '@nestjs/core';

/** Set by the Jest project, whose tests must not silently load another major version. */
declare const NEST_MAJOR: 10 | 11 | 12;

const require = createRequire(import.meta.url);
const majorOf = (name: string): number => {
  const manifest = require(`${name}/package.json`) as { version: string };
  return Number.parseInt(manifest.version, 10);
};

test('the project loads its Nest major version', () => {
  expect([majorOf('@nestjs/common'), majorOf('@nestjs/core')]).toEqual([NEST_MAJOR, NEST_MAJOR]);
  // The imported code, not only the manifest beside it: Nest 11 is CommonJS, which an import sees as a default.
  expect(['default' in common, 'default' in core]).toEqual([NEST_MAJOR < 12, NEST_MAJOR < 12]);
});

test('the project loads its ioredis major version', () => {
  expect(majorOf('ioredis')).toBe(NEST_MAJOR === 11 ? 5 : 6);
});
