import { Socket } from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Injectable, StreamableFile, UseInterceptors } from '@nestjs/common';
import { currentLease, Locked, LockInterceptor, type Lease } from 'nestjs-interlock';
import { lastValueFrom, Observable, of } from 'rxjs';
import { callAsConsumer } from '../../../lib/nest/methods/observable-results.js';
import { Gate, until } from '../../support/gate.js';
import { guardedApp, turns } from '../../support/apps/guarded-app.js';

/** Creates the returned streams and records what they observe. */
class Source {
  result: unknown;
  lease: Lease | undefined;
  make: () => unknown = () => this.result;

  take(): unknown {
    this.lease = currentLease();
    return this.make();
  }
}

@Injectable()
class Files extends Source {
  @Locked('file')
  read(): unknown {
    return this.take();
  }

  @Locked('file', { onLost: 'throw' })
  readOrFail(): unknown {
    return this.take();
  }

  @Locked('file')
  observe(): Observable<unknown> {
    return this.take() as Observable<unknown>;
  }
}

@Controller()
class FilesController extends Source {
  @Get('locked')
  @Locked('file')
  read(): unknown {
    return this.take();
  }

  @Get('intercepted')
  @UseInterceptors(LockInterceptor.on('file'))
  intercepted(): unknown {
    return this.take();
  }
}

/** Two chunks; the second follows when the gate opens. */
async function* parts({ opened }: Gate): AsyncGenerator<string> {
  yield 'one, ';
  await opened;
  yield 'two';
}

async function start() {
  const started = await guardedApp({ providers: [Files], controllers: [FilesController] });
  const { app, locks } = started;
  const isFree = () => locks.gauges.held === 0;
  return { ...started, files: app.get(Files), controller: app.get(FilesController), isFree };
}

describe('a returned stream keeps the lock until', () => {
  it.each([
    ['a Readable', (gate: Gate) => Readable.from(parts(gate))],
    ['a Transform', (gate: Gate) => Readable.from(parts(gate)).pipe(new PassThrough())],
    ['a ReadableStream', (gate: Gate) => ReadableStream.from(parts(gate))],
  ])('%s has ended', async (_kind, make) => {
    const { files, isFree, clock } = await start();
    const gate = new Gate();
    files.result = make(gate);
    const stream = (await files.read()) as Readable;
    expect(stream).toBe(files.result);
    const content = text(stream);
    await clock.advance(60_000);
    expect(isFree()).toBe(false);
    gate.open();
    expect(await content).toBe('one, two');
    await until(isFree);
  });

  it.each(['locked', 'intercepted'])('the response of a handler that is %s is complete', async (path) => {
    const { app, controller, isFree, clock } = await start();
    const gate = new Gate();
    controller.make = () => new StreamableFile(Readable.from(parts(gate)));
    await app.listen(0, '127.0.0.1');
    const response = await fetch(`${await app.getUrl()}/${path}`);
    await clock.advance(60_000);
    expect(isFree()).toBe(false);
    gate.open();
    expect(await response.text()).toBe('one, two');
    await until(isFree);
  });

  it('it has been sent during shutdown', async () => {
    const { app, controller, isFree } = await start();
    const gate = new Gate();
    controller.make = () => new StreamableFile(Readable.from(parts(gate)));
    await app.listen(0, '127.0.0.1');
    const response = await fetch(`${await app.getUrl()}/locked`, { headers: { connection: 'close' } });
    const closed = app.close();
    await turns();
    expect(isFree()).toBe(false);
    gate.open();
    expect(await response.text()).toBe('one, two');
    await closed;
    expect(controller.lease?.signal.aborted).toBe(false);
  });

  it('it has failed, or its reader has closed it, and its work has ended', async () => {
    const { files, isFree, clock } = await start();
    for (const error of [new Error('planned'), undefined]) {
      const gate = new Gate();
      files.result = Readable.from(parts(gate));
      const stream = (await files.read()) as Readable;
      const content = text(stream);
      await turns();
      stream.destroy(error);
      await clock.advance(60_000);
      expect(isFree()).toBe(false);
      gate.open();
      await expect(content).rejects.toThrow(error?.message ?? 'Premature close');
      await until(isFree);
    }
  });

  it('it has been abandoned by its reader for a second', async () => {
    const { files, isFree, clock } = await start();
    files.result = new PassThrough();
    const stream = (await files.read()) as PassThrough;
    const response = new PassThrough();
    stream.pipe(response);
    await clock.advance(60_000);
    expect(isFree()).toBe(false);
    stream.unpipe(response);
    await clock.advance(1_000);
    expect(isFree()).toBe(true);
  });

  it('a second has passed without a reader', async () => {
    const { files, isFree, clock } = await start();
    for (const stream of [new PassThrough(), new ReadableStream()]) {
      files.result = stream;
      await files.read();
      await clock.advance(999);
      expect(isFree()).toBe(false);
      await clock.advance(1);
      expect(isFree()).toBe(true);
    }
  });

  it.each(['read', 'observe'] as const)(
    'it has been read, when emitted by the Observable of %s',
    async (method) => {
      const { files, isFree } = await start();
      const gate = new Gate();
      files.result = of(Readable.from(parts(gate)));
      const stream = await lastValueFrom(
        (await callAsConsumer(`Files.${method}`, () => files[method]())) as Observable<Readable>,
      );
      const content = text(stream);
      await turns();
      expect(isFree()).toBe(false);
      gate.open();
      expect(await content).toBe('one, two');
      await until(isFree);
    },
  );
});

describe('the work of a returned stream', () => {
  it('runs in the scope of its lock and can reenter it', async () => {
    const { files, locks } = await start();
    async function* rows(): AsyncGenerator<string> {
      for (const row of ['a', 'b']) {
        yield await locks.using('file', { wait: 0 }, ({ fence }) => `${row}${fence}${currentLease()?.key} `);
      }
    }
    files.result = Readable.from(rows());
    const stream = (await files.read()) as Readable;
    expect(await text(stream)).toBe('a1file b1file ');
  });

  it('observes a loss through its lease and continues', async () => {
    const { files, locks, clock } = await start();
    const gate = new Gate();
    files.result = Readable.from(parts(gate));
    const content = text((await files.read()) as Readable);
    await locks.forceRelease('file');
    await clock.settle();
    expect(files.lease?.signal.reason).toMatchObject({ name: 'LockLostError' });
    gate.open();
    expect(await content).toBe('one, two');
  });

  it("fails on a loss with onLost: 'throw'", async () => {
    const { files, locks, clock } = await start();
    files.result = Readable.from(parts(new Gate()));
    const content = text((await files.readOrFail()) as Readable);
    await Promise.all([
      expect(content).rejects.toMatchObject({ name: 'LockLostError' }),
      locks.forceRelease('file').then(() => clock.settle()),
    ]);
  });
});

it.each([
  ['a file whose content is there already', () => new StreamableFile(Buffer.from('all'))],
  ['a file without any', () => new StreamableFile({} as Readable)],
  ['a connection', () => new Socket()],
  ['a stream that somebody else has closed', () => new PassThrough().destroy()],
])('%s keeps no lock', async (_what, make) => {
  const { files, isFree } = await start();
  files.make = make;
  await files.read();
  await turns();
  expect(isFree()).toBe(true);
});
