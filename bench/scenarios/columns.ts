import { median, quantile, ratio, sum } from '../meters/stats.js';
import type { Column, Results } from './scenario.js';

/** All values of all samples. */
function valuesOf(name: string, results: Results): number[] {
  return (results.get(name) ?? []).flatMap(({ values }) => values);
}

/** The median of each sample. */
export function mediansOf(name: string, results: Results): number[] {
  return (results.get(name) ?? []).map(({ values }) => median(values));
}

/** The median ratio to `base`, sample by sample. */
function ratioTo(name: string, base: string, results: Results): number {
  return ratio(mediansOf(name, results), mediansOf(base, results));
}

export function quantileColumn(title: string, q: number, digits: number): Column {
  return { title, digits, figure: (name, results) => quantile(valuesOf(name, results), q) };
}

/** An extra figure, from all samples. */
export function extraOf(figure: string, name: string, results: Results): number[] {
  return (results.get(name) ?? []).map(({ extra }) => extra?.[figure] ?? NaN);
}

export function extraColumn(title: string, digits: number): Column {
  return { title, digits, figure: (name, results) => median(extraOf(title, name, results)) };
}

/** Median, minimum and maximum. */
export function spreadColumns(unit: string, digits: number): Column[] {
  return [
    quantileColumn(unit, 0.5, digits),
    quantileColumn('min', 0, digits),
    quantileColumn('max', 1, digits),
  ];
}

export function ratioColumn(base: string): Column {
  return {
    title: `× ${base}`,
    digits: 2,
    figure: (name, results) => ratioTo(name, base, results),
  };
}

/** The ratio of rates to the fastest of those peers that have figures. */
export function fastestPeerColumn(title: string, peers: readonly string[]): Column {
  return {
    title,
    digits: 2,
    figure: (name, results) =>
      Math.min(...peers.filter((peer) => results.has(peer)).map((peer) => ratioTo(name, peer, results))),
  };
}

export const callsColumn: Column = { title: 'calls/acquisition', digits: 1, figure: callsPerAcquisition };

function callsPerAcquisition(name: string, results: Results): number {
  const turns = results.get(name) ?? [];
  return sum(turns.map(({ calls }) => calls)) / sum(turns.map(({ acquisitions }) => acquisitions));
}
