// The same probe by `require`; see ../smoke.ts.
'use strict';
require('reflect-metadata');
const { NestFactory } = require('@nestjs/core');
const entry = require('nestjs-interlock');
const mongodb = require('nestjs-interlock/mongodb');
const mysql = require('nestjs-interlock/mysql');
const postgres = require('nestjs-interlock/postgres');
const redis = require('nestjs-interlock/redis');
const testing = require('nestjs-interlock/testing');
const { probe } = require('./probe.cjs');

void probe({
  NestFactory,
  entry,
  mongodb,
  mysql,
  postgres,
  redis,
  testing,
  load: async (name) => require(name),
});
