import type { MessageListener } from '../spi/server-link.js';

/** Routes server notifications to local listeners by topic. */
export class TopicEmitter implements MessageListener {
  private readonly listeners = new Map<string, Set<() => void>>();

  /** Calls `listener` whenever the state may have changed. Returns a function that unsubscribes. */
  on(topic: string, listener: () => void): () => void {
    const listeners = this.listeners.get(topic) ?? new Set();
    this.listeners.set(topic, listeners.add(listener));
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0 && this.listeners.get(topic) === listeners) this.listeners.delete(topic);
    };
  }

  /** @param message the topic, a space, and a suffix that makes the message unique */
  receive(message: string): void {
    for (const listener of this.listeners.get(message.slice(0, message.lastIndexOf(' '))) ?? []) listener();
  }

  missed(): void {
    for (const listeners of this.listeners.values()) for (const listener of listeners) listener();
  }
}
