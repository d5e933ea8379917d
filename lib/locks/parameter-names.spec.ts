import { describe, expect, it } from '@jest/globals';
import { runInThisContext } from 'node:vm';
import { parametersOf } from './parameter-names.js';

type Fn = (...args: never[]) => unknown;

/** Creates a function with exactly this source text, bypassing the test compiler. */
const written = (source: string): Fn => runInThisContext(`(${source})`) as Fn;
const method = (source: string): Fn => {
  const holder = written(`{ ${source} }`) as unknown as object;
  const [key = ''] = Reflect.ownKeys(holder);
  return Reflect.get(holder, key) as Fn;
};
const names = (fn: Fn): unknown => parametersOf(fn)?.names;

describe('parametersOf', () => {
  it.each([
    ['a() {}', []],
    ['a( ) {}', []],
    ['a(/* none */) {}', []],
    ['a(x) {}', ['x']],
    ['a(x, y,) {}', ['x', 'y']],
    ['a(\n  x,\n  y,\n) {}', ['x', 'y']],
    ['async a(x) {}', ['x']],
    ['*a(x) {}', ['x']],
    ['async *a(x, y) {}', ['x', 'y']],
    ['async(x) {}', ['x']],
    ['get(x) {}', ['x']],
    ['static(x) {}', ['x']],
    ['"quoted (name"(x) {}', ['x']],
    ['[`computed ${"(a, b)"}`](x) {}', ['x']],
    ['[(() => Symbol("()"))()](x) {}', ['x']],
    ['12(x) {}', ['x']],
  ])('parses the method %s', (source, expected) => {
    expect(names(method(source))).toEqual(expected);
  });

  it.each([
    ['function (x, y) {}', ['x', 'y']],
    ['async function a(x) {}', ['x']],
    ['function* a(x) {}', ['x']],
    ['x => x', ['x']],
    ['async x => x', ['x']],
    ['async => async', ['async']],
    ['(x, y) => x', ['x', 'y']],
    ['async (x) => (x, 1)', ['x']],
    ['() => (1, 2)', []],
  ])('parses the function %s', (source, expected) => {
    expect(names(written(source))).toEqual(expected);
  });

  it.each([
    ['a(x = 1, y = "," , z) {}', ['x', 'y', 'z']],
    ['a(x = ")", y) {}', ['x', 'y']],
    ["a(x = '\\')', y) {}", ['x', 'y']],
    ['a(x = `(${"`"})${`,${1}`}`, y) {}', ['x', 'y']],
    ['a(x = (1, 2), y) {}', ['x', 'y']],
    ['a(x = [1, [2, 3]], y) {}', ['x', 'y']],
    ['a(x = { a: 1, b: { c: ")" } }, y) {}', ['x', 'y']],
    ['a(x = (p, q) => p, y) {}', ['x', 'y']],
    ['a(x = function (p, q) { return ")"; }, y) {}', ['x', 'y']],
    ['a(x = /[)/,"]/, y) {}', ['x', 'y']],
    ['a(x = /\\/,\\)/g, y = 4 / 2, z = 1 / 2) {}', ['x', 'y', 'z']],
    ['a(x = 8 / 4 / 2, y) {}', ['x', 'y']],
    ['a(x = class { m(a, b) {} }, y) {}', ['x', 'y']],
  ])('skips default values: %s', (source, expected) => {
    expect(names(method(source))).toEqual(expected);
  });

  it.each([
    ['a({ x, y }, z) {}', [undefined, 'z']],
    ['a([x, y], z) {}', [undefined, 'z']],
    ['a({ x: { y }, ...more } = {}, z) {}', [undefined, 'z']],
    ['a(z, { x = ",)" } = { x: 1 }) {}', ['z', undefined]],
  ])('leaves destructured parameters unnamed: %s', (source, expected) => {
    expect(names(method(source))).toEqual(expected);
  });

  it.each([
    ['a(x /* , no */, y // )\n, z) {}', ['x', 'y', 'z']],
    ['a(/* first */ x, /** @type {(a, b)} */ y) {}', ['x', 'y']],
    ['a(x = "/* no comment", y = "*/") {}', ['x', 'y']],
    ['a(x = "// no comment", y) {}', ['x', 'y']],
    ['/* (a, b) */ a /* ( */ (x) {}', ['x']],
    ['a(// only a comment\n) {}', []],
  ])('ignores comments: %s', (source, expected) => {
    expect(names(method(source))).toEqual(expected);
  });

  it.each([
    ['a($, _, été, x1, ñ) {}', ['$', '_', 'été', 'x1', 'ñ']],
    ['a(变量, ℮) {}', ['变量', '℮']],
  ])('accepts unusual names: %s', (source, expected) => {
    expect(names(method(source))).toEqual(expected);
  });

  it('reports the position of a rest parameter', () => {
    expect(parametersOf(method('a(...all) {}'))).toMatchObject({ names: ['all'], rest: 0 });
    expect(parametersOf(method('a(x, ... more) {}'))).toMatchObject({ names: ['x', 'more'], rest: 1 });
    expect(parametersOf(method('a(x, ...[p, q]) {}'))).toMatchObject({ names: ['x', undefined], rest: 1 });
    expect(parametersOf(method('a(x) {}'))).toMatchObject({ names: ['x'], rest: undefined });
  });

  it('returns null for native and bound functions', () => {
    expect(parametersOf(Array.prototype.push)).toBeNull();
    expect(parametersOf(((x: unknown) => x).bind(null))).toBeNull();
  });

  it('parses each method of a class separately', () => {
    class Seats {
      sell(seatId: string, { buyer }: { buyer: string } = { buyer: '(' }): string {
        return seatId + buyer;
      }

      async refund(this: Seats, seatId: string, ...reasons: string[]): Promise<string> {
        return this.sell(seatId) + reasons.join();
      }
    }
    expect(names(Seats.prototype.sell)).toEqual(['seatId', undefined]);
    expect(parametersOf(Seats.prototype.refund)).toMatchObject({ names: ['seatId', 'reasons'], rest: 1 });
  });
});

it.each([
  ['a({ id }) {}', [['id']]],
  ['a(x, { id, name: n = "}", order: { no }, ...others } = {}, [y]) {}', [[], ['id', 'name', 'order'], []]],
  ['a({}, { "quoted": x, [computed]: y }) {}', [[], []]],
  ['a(x = { id: 1 }) {}', [[]]],
])('lists the destructured properties of %s', (source, expected) => {
  expect(parametersOf(method(source))?.properties).toEqual(expected);
});

it.each([
  ['a(x, y = "eu", z = \'a, b\', w = `c`) {}', [undefined, 'eu', 'a, b', 'c']],
  ['a(x = 1, y = -2.50, z = false, w = "") {}', ['1', '-2.5', 'false', '']],
  ['a(x = (cov_1x2y().b[0][0]++, "eu"), y = (cov_1x2y().b[1][0]++, 7)) {}', ['eu', '7']],
  [
    'a(x = new Date(), y = "a" + "b", z = `${x}`, w = "\\n", v = Region.Eu, u = null) {}',
    Array(6).fill(null),
  ],
  ['a(x = (p) => "eu", { y = "eu" }, ...z) {}', [null, undefined, undefined]],
])('reads the default values of %s', (source, expected) => {
  expect(parametersOf(method(source))?.defaults).toEqual(expected);
});
