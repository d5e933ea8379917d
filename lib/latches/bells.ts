import type { MessageListener } from '../spi/server-link.js';

/** Who in this process waits to be told of what. */
export class Bells implements MessageListener {
  private readonly listeners = new Map<string, Set<() => void>>();

  /** Calls `listener` whenever there may be news; returns how to end that. */
  on(topic: string, listener: () => void): () => void {
    const listeners = this.listeners.get(topic) ?? new Set();
    this.listeners.set(topic, listeners.add(listener));
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0 && this.listeners.get(topic) === listeners) this.listeners.delete(topic);
    };
  }

  /** @param message a topic, a blank, and what tells it from the next message */
  receive(message: string): void {
    for (const listener of this.listeners.get(message.slice(0, message.lastIndexOf(' '))) ?? []) listener();
  }

  missed(): void {
    for (const listeners of this.listeners.values()) for (const listener of listeners) listener();
  }
}
