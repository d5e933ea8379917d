/** Checks that the printed commands can be pasted into zsh, cmd and PowerShell. */
import { expect, it } from '@jest/globals';
import { pages, textOf } from './pages.js';

const SHELL_BLOCK = /^ *```(?:sh|bash|zsh|shell|powershell|cmd)\n(.*?)^ *```$/gms;
const QUOTED = /'[^']*'|"[^"]*"/g;

/** Every match in the pages, each with the name of its page. */
function inPages(find: (text: string) => readonly string[], among = pages()): string[] {
  return among.flatMap((page) => find(textOf(page)).map((found) => `${page}: ${found}`));
}

/** A block that starts with `#!` is a file, and is not pasted into a shell. */
function commentedLines(text: string): string[] {
  return [...text.matchAll(SHELL_BLOCK)]
    .map(([, code = '']) => code)
    .filter((code) => !code.startsWith('#!'))
    .flatMap((code) => code.replace(QUOTED, "''").match(/^(?:.*[ \t])?#.*/gm) ?? []);
}

it('no block of commands has a comment, which zsh and cmd would pass on as arguments', () => {
  expect(inPages(commentedLines)).toEqual([]);
});

it.each([
  ['npm start # a demo', 1],
  ['# in the clone\nnpm ci', 1],
  ["sh -c '\n  sleep 2' | cat # waits", 1],
  ["echo 'a # b' URL#COMMIT", 0],
  ['#!/bin/sh\n# a file', 0],
])('finds the comments of %j', (code, count) => {
  expect(commentedLines(`\`\`\`sh\n${code}\n\`\`\`\n`)).toHaveLength(count);
});

it('the tarball is named in full with the current version, because Windows expands no wildcard', () => {
  const { version } = JSON.parse(textOf('package.json')) as { version: string };
  const manual = pages().filter((page) => page !== 'CHANGELOG.md');
  const names = inPages((text) => text.match(/nestjs-interlock[-*]\S*\.tgz/g) ?? [], manual);

  expect(names).toContain(`README.md: nestjs-interlock-${version}.tgz`);
  expect(names.filter((name) => !name.endsWith(`: nestjs-interlock-${version}.tgz`))).toEqual([]);
});

it.each(['README.md', 'docs/guides/getting-started.md', 'sample/00-starter/README.md'])(
  '%s packs with steps that also work under ignore-scripts and NODE_ENV=production',
  (page) => {
    expect(textOf(page)).toMatch(/^npm ci --include=dev\nnpm run build\n(.*\n)?npm pack/m);
  },
);
