/** The subscribers to notify when a latch or barrier document changes: address → expiry in ms. */
export type Subscribers = Record<string, number>;

const SUBSCRIPTION_TTL_MS = 10_000;

/** Adds or renews a subscription. Returns false if the document needs no write. */
export function subscribe(state: { ears: Subscribers }, subscriber: string, nowMs: number): boolean {
  if (subscriber === '' || (state.ears[subscriber] ?? 0) > nowMs + SUBSCRIPTION_TTL_MS / 2) return false;
  state.ears = Object.fromEntries(
    activeSubscribers(state.ears, nowMs).map((other) => [other, state.ears[other] ?? 0]),
  );
  state.ears[subscriber] = nowMs + SUBSCRIPTION_TTL_MS;
  return true;
}

export function activeSubscribers(ears: Subscribers, nowMs: number): string[] {
  return Object.keys(ears).filter((subscriber) => (ears[subscriber] ?? 0) > nowMs);
}
