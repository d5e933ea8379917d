/** The wire format of signals and their acknowledgements. */

/** Where a listener or sender receives notifications. */
export interface Address {
  readonly channel: string;
  /** The prefix of each message. */
  readonly mark: string;
}

export interface SignalEnvelope {
  readonly id: string;
  /** The number of earlier attempts. Makes a resend unique, because identical notifications may be deduplicated. */
  readonly repeats: number;
  readonly isUnicast: boolean;
  /** The recipient of acknowledgements. */
  readonly sender: Address;
  readonly name: string;
  /** As JSON. */
  readonly data: string;
}

/** No field contains a newline. */
export function encodeEnvelope({ id, repeats, isUnicast, sender, name, data }: SignalEnvelope): string {
  return `${id}\n${repeats}\n${isUnicast ? 'one' : 'all'}\n${sender.channel}\n${sender.mark}\n${name}\n${data}`;
}

/** @returns undefined for malformed text, which any client could publish */
export function decodeEnvelope(text: string): SignalEnvelope | undefined {
  const [id = '', repeats, kind, channel = '', mark = '', name = '', data] = text.split('\n');
  if (data === undefined || !isJson(data)) return undefined;
  return { id, repeats: Number(repeats), isUnicast: kind === 'one', sender: { channel, mark }, name, data };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

export interface DeliveryAck {
  readonly id: string;
  readonly listener: string;
  /** The number of subscribers reached; -1 returns a claimed unicast to its sender. */
  readonly reached: number;
}

export function encodeAck({ id, listener, reached }: DeliveryAck): string {
  return `=${id} ${listener} ${reached}`;
}

export function decodeAck(text: string): DeliveryAck | undefined {
  if (!text.startsWith('=')) return undefined;
  const [id = '', listener = '', reached = ''] = text.slice(1).split(' ');
  return { id, listener, reached: Number(reached) };
}
