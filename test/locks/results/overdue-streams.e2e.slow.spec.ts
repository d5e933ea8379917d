import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { PassThrough, Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Injectable, StreamableFile, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor } from 'nestjs-interlock';
import { Gate, until } from '../../support/gate.js';
import { guardedApp, turns } from '../../support/apps/guarded-app.js';

@Injectable()
class Files {
  @Locked('file', { atMost: '1s', onLost: 'throw' })
  async read(): Promise<PassThrough> {
    return new PassThrough();
  }

  @Locked('file', { atMost: '2500ms', ttl: '1s' })
  async limited<T>(stream: T): Promise<T> {
    return stream;
  }

  @Locked('file', { ttl: '5s' })
  async unlimited<T>(stream: T): Promise<T> {
    return stream;
  }
}

@Controller()
class Downloads {
  source = Readable.from(endless(Buffer.alloc(65_536)), { objectMode: false });

  @Get('locked')
  @Locked('file', { atMost: '2s' })
  async locked(): Promise<StreamableFile> {
    return new StreamableFile(this.source);
  }

  @Get('intercepted')
  @UseInterceptors(LockInterceptor.on('file', { atMost: '2s' }))
  intercepted(): StreamableFile {
    return new StreamableFile(this.source);
  }
}

/** @param closed delays the end of the producer's cleanup */
async function* endless<T>(chunk: T, closed?: Gate): AsyncGenerator<T> {
  try {
    for (;;) yield chunk;
  } finally {
    await closed?.opened;
  }
}

/** Starts reading a stream, and lets its time limit pass. */
async function startOverdueRead() {
  const started = await guardedApp({ providers: [Files] });
  const stream = (await started.app.get(Files).read()).resume();
  await started.clock.advance(2_000);
  return { ...started, stream };
}

describe('a returned stream that is read beyond atMost', () => {
  it('keeps its lock until it ends', async () => {
    const { stream, other } = await startOverdueRead();
    expect(await other.tryAcquire('file')).toBeNull();

    stream.end();
    await turns();

    expect(await other.inspect('file')).toBeNull();
  });

  it("still fails with onLost: 'throw' when its lock is lost", async () => {
    const { stream, other, clock } = await startOverdueRead();

    await other.forceRelease('file');
    await clock.advance(30_000);

    expect(stream.errored).toMatchObject({ name: 'LockLostError' });
  });
});

/** Each returns a stream, and a function that starts a reader and returns its step. */
const READERS: Record<string, (closed?: Gate) => readonly [object, () => () => Promise<unknown>]> = {
  'a piped Readable': (closed) => {
    const stream = Readable.from(endless('row', closed));
    let next: () => void;
    const write = (_chunk: unknown, _encoding: unknown, done: () => void): void => void (next = done);
    return [
      stream,
      () => {
        stream.pipe(new Writable({ objectMode: true, highWaterMark: 1, write }));
        return async () => (stream.errored ? Promise.reject(stream.errored) : next());
      },
    ];
  },
  'an iterated Readable': (closed) => {
    const stream = Readable.from(endless('row', closed));
    return [
      stream,
      () => {
        const iterator = stream[Symbol.asyncIterator]();
        void iterator.next();
        return () => iterator.next();
      },
    ];
  },
  'a ReadableStream': (closed) => {
    const stream = ReadableStream.from(endless('row', closed));
    return [
      stream,
      () => {
        const reader = stream.getReader();
        void reader.read();
        return () => reader.read();
      },
    ];
  },
  'a byte stream': (closed) => {
    const stream = new ReadableStream({
      type: 'bytes',
      pull: (controller) => controller.enqueue(new Uint8Array(8)),
      cancel: () => closed?.opened,
    });
    return [
      stream,
      () => {
        const reader = stream.getReader();
        void reader.read();
        return () => reader.read();
      },
    ];
  },
};

describe.each(Object.entries(READERS))('%s that waits for its reader', (_, create) => {
  async function start(method: 'limited' | 'unlimited', closed?: Gate) {
    const { app, clock, locks } = await guardedApp({ providers: [Files] });
    const [stream, startReader] = create(closed);
    await app.get(Files)[method](stream);
    const read = startReader();
    await turns();
    const isHeldAfter = async (ms: number): Promise<boolean> => {
      await clock.advance(ms);
      await turns();
      return locks.gauges.held === 1;
    };
    return { read, isHeldAfter };
  }

  it('fails at atMost, and releases its lock when the producer has closed', async () => {
    const closed = new Gate();
    const { read, isHeldAfter } = await start('limited', closed);
    expect(await isHeldAfter(2_499)).toBe(true);
    await read();
    await turns();
    expect(await isHeldAfter(1)).toBe(true);
    closed.open();
    expect(await isHeldAfter(0)).toBe(false);
    await expect(read()).rejects.toThrow();
  });

  it('keeps its lock without atMost while it makes progress, and fails after one TTL without', async () => {
    const { read, isHeldAfter } = await start('unlimited');
    for (let step = 0; step < 3; step++) {
      expect(await isHeldAfter(4_000)).toBe(true);
      await read();
      await turns();
    }
    expect(await isHeldAfter(4_999)).toBe(true);
    expect(await isHeldAfter(1_001)).toBe(false);
    await expect(read()).rejects.toThrow();
  });
});

it('a stalled stream whose producer has finished releases its lock and stays readable', async () => {
  const { app, clock, locks } = await guardedApp({ providers: [Files] });
  const stream = await app.get(Files).limited(new PassThrough());
  stream.on('readable', () => undefined).end('all');
  await turns();
  await clock.advance(3_000);
  expect([locks.gauges.held, String(stream.read())]).toEqual([0, 'all']);
});

it.each(['locked', 'intercepted'])(
  'a stalled download from a handler that is %s is aborted at atMost, and does not look complete',
  async (path) => {
    const { app, clock, locks } = await guardedApp({ controllers: [Downloads] });
    const { source } = app.get(Downloads);
    await app.listen(0, '127.0.0.1');
    const [response] = (await once(get(`${await app.getUrl()}/${path}`), 'response')) as [IncomingMessage];
    const outcome = finished(response).catch(() => 'aborted');
    await clock.advance(1_999);
    expect([locks.gauges.held, source.destroyed]).toEqual([1, false]);
    await until(() => clock.advance(1_000).then(() => locks.gauges.held === 0));
    response.resume();
    expect([source.errored?.message, await outcome]).toEqual([expect.stringContaining('atMost'), 'aborted']);
  },
);
