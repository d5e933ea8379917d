export const POOL = Symbol('connection pool');
export const REPLICA = Symbol('replica name');
/** Dedicated schema for the orders and their locks, isolated from the rest of the database. */
export const SCHEMA = 'interlock_sample';
