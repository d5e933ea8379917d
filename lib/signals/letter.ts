/** Where a listener, or a sender, hears from the server. */
export interface Address {
  readonly channel: string;
  /** What stands before each message. */
  readonly mark: string;
}

/** A signal on its way. */
export interface Letter {
  readonly id: string;
  /** How often it was sent before: of two equal messages one may not arrive. */
  readonly repeats: number;
  /** Whether it is for one alone of those who wait. */
  readonly isForOne: boolean;
  /** Who wants to know whom it has reached. */
  readonly sender: Address;
  readonly name: string;
  /** As JSON. */
  readonly data: string;
}

/** No part of it has a line break of its own. */
export function letterText({ id, repeats, isForOne, sender, name, data }: Letter): string {
  return `${id}\n${repeats}\n${isForOne ? 'one' : 'all'}\n${sender.channel}\n${sender.mark}\n${name}\n${data}`;
}

/** @returns undefined for what is none: anybody may have sent it */
export function readLetter(text: string): Letter | undefined {
  const [id = '', repeats, kind, channel = '', mark = '', name = '', data] = text.split('\n');
  if (data === undefined || !isJson(data)) return undefined;
  return { id, repeats: Number(repeats), isForOne: kind === 'one', sender: { channel, mark }, name, data };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** What a listener tells the sender. */
export interface Answer {
  readonly id: string;
  readonly listener: string;
  /** How many have heard it there. */
  readonly reached: number;
}

export function answerText({ id, listener, reached }: Answer): string {
  return `=${id} ${listener} ${reached}`;
}

export function readAnswer(text: string): Answer | undefined {
  if (!text.startsWith('=')) return undefined;
  const [id = '', listener = '', reached = ''] = text.slice(1).split(' ');
  return { id, listener, reached: Number(reached) };
}
