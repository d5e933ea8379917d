import { finished, type Readable } from 'node:stream';
import { abortWebStream, awaitsReader, bindWebSource } from '../internals/node-stream.js';
import { Producer, type ProducerState } from './producer.js';

/** A `ReadableStream`. It closes or fails at once, but its source may take longer to stop. */
export class WebProducer extends Producer<ReadableStream> {
  private isClosing = false;

  get state(): ProducerState {
    if (this.isClosing) return 'working';
    if (!this.stream.locked) return 'unread';
    return awaitsReader(this.stream) ? 'stalled' : 'working';
  }

  protected observe(): void {
    const run = (step: () => unknown): unknown => this.run(step);
    // Without a response, nothing would ask a `pull` that waits forever to stop.
    bindWebSource(this.stream, run, (cancel, pull) => this.endAfter(run(cancel), this.response && pull));
    // Node accepts web streams, although its types do not.
    finished(this.stream as object as Readable, (error) => this.isClosing || this.onFinished(error));
  }

  protected close(reason: Error): void {
    void this.endAfter(abortWebStream(this.stream, reason));
  }

  private endAfter<T>(cleanup: T, pull?: unknown): T {
    this.isClosing = true;
    void Promise.allSettled([cleanup, pull]).then(() => this.end('complete'));
    return cleanup;
  }
}
