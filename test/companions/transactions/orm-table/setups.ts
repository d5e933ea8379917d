/** The rows of the table. A name with a version is the canary of a major other than the main one. */
import type { Setup } from './client.js';
import { clsDrizzle, clsMongoose, clsPrisma, clsTypeOrm } from './cls-setups.js';
import { mongodb, mongoose, nestjsMongoose } from './mongodb-setups.js';
import { mikroOrm, nestjsSequelize, sequelize, typeOrm } from './orm-setups.js';
import { extendedPrisma, prisma, prisma6, prisma8 } from './prisma-setups.js';
import { drizzle, knex, kysely, nestjsKnex, nestjsKysely } from './query-builder-setups.js';

export const SETUPS = {
  Prisma: prisma,
  'Prisma, extended': extendedPrisma,
  'Prisma 6': prisma6,
  'Prisma 8': prisma8,
  Drizzle: () => drizzle('drizzle-orm'),
  'Drizzle on postgres.js': () => drizzle('drizzle-orm', 'postgres-js'),
  'Drizzle 1': () => drizzle('drizzle-orm-1'),
  Sequelize: nestjsSequelize,
  'Sequelize 5': () => sequelize('sequelize-5'),
  Knex: nestjsKnex,
  'Knex 2': () => knex('knex-2'),
  Kysely: nestjsKysely,
  'Kysely 0.27': () => kysely('kysely-0.27'),
  'Kysely 0.29': () => kysely('kysely-0.29'),
  TypeORM: () => typeOrm('typeorm'),
  'TypeORM 0.3': () => typeOrm('typeorm-0.3'),
  MikroORM: () => mikroOrm('test/companions'),
  'MikroORM 7': () => mikroOrm('test/mikro-orm-7'),
  Mongoose: nestjsMongoose,
  'Mongoose 8': () => mongoose('mongoose-8'),
  MongoDB: () => mongodb('mongodb'),
  'MongoDB 8': () => mongodb('mongodb-8'),
  'nestjs-cls on Prisma': clsPrisma,
  'nestjs-cls on Drizzle': clsDrizzle,
  'nestjs-cls on TypeORM': clsTypeOrm,
  'nestjs-cls on Mongoose': clsMongoose,
} satisfies Record<string, () => Setup | Promise<Setup>>;

export type SetupName = keyof typeof SETUPS;
