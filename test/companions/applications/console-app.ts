/** Prints the routes that Swagger documents and the files that the console serves, then exits. */
import { Controller, Get, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { LockModule } from 'nestjs-interlock';
import { LockConsoleModule } from 'nestjs-interlock/console';

@Controller('orders')
class OrderController {
  @Get()
  list(): string[] {
    return [];
  }
}

@Module({
  imports: [LockModule.forRoot(), LockConsoleModule.forRoot({ open: true })],
  controllers: [OrderController],
})
class AppModule {}

async function main(): Promise<void> {
  const adapter = process.argv[2] === 'fastify' ? new FastifyAdapter() : new ExpressAdapter();
  const app = await NestFactory.create(AppModule, adapter, { logger: false, abortOnError: false });
  const { paths } = SwaggerModule.createDocument(app, new DocumentBuilder().build());
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/interlock/`;
  const files = await Promise.all(
    ['', 'app.js', 'app.css'].map(async (name) => (await fetch(url + name)).text()),
  );
  console.log(JSON.stringify({ documented: Object.keys(paths), files }));
  await app.close();
}

void main();
