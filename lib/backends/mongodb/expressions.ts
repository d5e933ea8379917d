/** Aggregation expressions over a lock document. In a condition or change, `$$this` is a holder or waiter. */
import type { Claim } from '../../spi/lock-backend.js';
import { claimId } from '../shared/owner-tombstones.js';

export type Expression = object | string | number | boolean;

/**
 * The start of the command, which can be earlier than that of a command that wrote before it. Behind `mongos`, it comes
 * from the router's clock.
 */
export const NOW = { $toLong: '$$NOW' };

export const fromNow = (ms: number): Expression => ({ $add: [NOW, ms] });

export const isInTime = (notAfterMs = Infinity): Expression => ({ $lte: [NOW, notAfterMs] });

export const filter = (input: Expression, cond: Expression): Expression => ({ $filter: { input, cond } });

export const some = (input: Expression, cond: Expression): Expression => ({ $gt: [filter(input, cond), []] });

export const append = (input: Expression, item: Expression): Expression => ({
  $concatArrays: [input, [item]],
});

/** Changes the matching entries and keeps their other fields, which may belong to a newer release. */
export const changeWhere = (input: Expression, cond: Expression, change: object): Expression => ({
  $map: { input, in: { $cond: [cond, { $mergeObjects: ['$$this', change] }, '$$this'] } },
});

/** The entries whose time `field` is still ahead. A missing array counts as empty. */
export const unexpired = (input: string, field = 'expiresAt'): Expression =>
  filter({ $ifNull: [input, []] }, { $gt: [`$$this.${field}`, NOW] });

export const isOwner = (owner: string): Expression => ({ $eq: ['$$this.owner', { $literal: owner }] });

export const hasOwner = (input: string, owner: string): Expression => ({
  $in: [{ $literal: owner }, `${input}.owner`],
});

/** A filter on `_id`. */
export const keysOf = (claims: readonly Claim[]): object => ({ $in: claims.map(({ key }) => key) });

/** The index of the entry's claim in a batch, or -1. */
export const indexIn = (claims: readonly Claim[]): Expression => ({
  $indexOfArray: [{ $literal: claims.map(claimId) }, { $concat: ['$_id', ' ', '$$this.owner'] }],
});

/** Restricts a condition to holders whose lease has neither expired nor been released. */
export const isLeased = (cond: Expression): Expression => ({
  $and: [cond, { $gt: ['$$this.expiresAt', NOW] }, { $not: '$$this.lingering' }],
});

/** Whether the claims may hold the key together, as in `HolderGroup`. An exclusive claim takes one of one permit. */
export const areCompatible = (group: Expression, mode: Expression): Expression => ({
  $let: {
    vars: { group },
    in: {
      $and: [
        { $setEquals: ['$$group.mode', [mode]] },
        { $or: [{ $eq: [mode, 'shared'] }, { $lte: [{ $sum: '$$group.take' }, { $min: '$$group.of' }] }] },
      ],
    },
  },
});
