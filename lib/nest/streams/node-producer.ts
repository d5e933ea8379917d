import { errorMonitor } from 'node:events';
import { finished, type Readable } from 'node:stream';
import { cutOff, isFull, isOpen } from '../handlers/handler-response.js';
import { bindProducer, hasProducedAll, responsesFedBy, sentBytesOf } from '../internals/node-stream.js';
import { endByError, Producer, type ProducerState } from './producer.js';

/** A stream of Node.js, or of a package that imitates them, such as Minipass or streamx. */
export class NodeProducer extends Producer<Readable> {
  /** An imitation does not show its reader or its buffer, so its response stands in for them. */
  private readonly isImitation = !('readableFlowing' in this.stream);
  private buffered = 0;

  get state(): ProducerState {
    const { stream, response } = this;
    if (stream.destroyed) return stream.closed === false ? 'working' : 'unread';
    if (this.isImitation && isOpen(response) && response.headersSent)
      return isFull(response) ? 'stalled' : 'working';
    if (stream.readableFlowing) return 'working';
    if (stream.listenerCount('data') + stream.listenerCount('readable') === 0) return 'unread';
    return stream.readableLength > 0 || hasProducedAll(stream) ? 'stalled' : 'working';
  }

  override get progress(): number {
    if (this.isImitation && this.response) return sentBytesOf(this.response);
    if (this.stream.readableLength < this.buffered) this.steps++;
    this.buffered = this.stream.readableLength;
    return super.progress;
  }

  protected observe(): void {
    bindProducer(this.stream, (step) => this.run(step));
    // Some streams, such as those of sharp and tar, emit an error and then end regularly or never.
    const onError = (error: Error): unknown => (this.failure ??= { error, end: endByError(error) });
    this.stream.once(errorMonitor, onError);
    // `error: false` leaves unhandled errors unhandled.
    const unobserve = finished(this.stream, { error: false, writable: false }, this.onFinished);
    this.cleanups.push(unobserve, () => this.stream.off(errorMonitor, onError));
  }

  protected close(reason: Error): void {
    for (const response of responsesFedBy(this.stream)) cutOff(response, reason);
    this.stream.once('error', () => undefined).destroy?.(reason);
  }
}
