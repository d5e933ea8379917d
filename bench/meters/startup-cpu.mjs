/** The CPU time of an application's start without its imports, in milliseconds: `node startup-cpu.mjs PROVIDERS [locks]`. */
import 'reflect-metadata';
import 'pg';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const PROVIDERS_PER_MODULE = 10;
const METHODS_PER_PROVIDER = 10;

const [providers, withLocks] = process.argv.slice(2);
/** @type {typeof import('../../lib/index.js')} */
const { LockModule } = await import(new URL('../../dist/index.js', import.meta.url).href);

function createProvider() {
  class Service {
    settings = { retries: 1, limits: { size: 2 } };
  }
  for (let nth = 0; nth < METHODS_PER_PROVIDER; nth++)
    Reflect.set(Service.prototype, `method${nth}`, async () => nth);
  Injectable()(Service);
  return Service;
}

/** @param {import('@nestjs/common').ModuleMetadata} metadata */
function createModule(metadata) {
  class Feature {}
  Module(metadata)(Feature);
  return Feature;
}

const features = Array.from({ length: Number(providers) / PROVIDERS_PER_MODULE }, () =>
  createModule({ providers: Array.from({ length: PROVIDERS_PER_MODULE }, createProvider) }),
);
const before = process.cpuUsage();
const imports = withLocks ? [...features, LockModule.forRoot()] : features;
await NestFactory.createApplicationContext(createModule({ imports }), { logger: false });
const { user, system } = process.cpuUsage(before);
process.stdout.write(String((user + system) / 1000), () => process.exit());
