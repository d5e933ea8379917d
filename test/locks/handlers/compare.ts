/** The rules: a handler behaves as in plain Nest, and a departure neither fails nor unlocks work that continues. */
import { isDeepStrictEqual } from 'node:util';
import { CALLED, cellsOf, type Cell } from './cells.js';
import type { Handler } from './handlers.js';
import { observe, type Observation } from './observe.js';
import { FAILED } from './probe.js';
import { PLAIN, type Setup } from './setups.js';
import type { Transport } from './transport.js';

type Observations = ReadonlyMap<Cell, Observation>;

/** Compares setups on one transport with one run of plain Nest. */
export class Comparison {
  readonly cells: readonly Cell[];
  private readonly plainCells: readonly Cell[];
  private plain: Promise<Observations> | undefined;

  constructor(
    private readonly transport: Transport,
    includes: (cell: Cell, index: number) => boolean,
  ) {
    const all = cellsOf(transport);
    this.cells = all.filter(includes);
    this.plainCells = all.filter((other) =>
      this.cells.some(
        (cell) =>
          other === cell ||
          isAttended(other, cell, cell.handler) ||
          isAttended(other, cell, cell.handler.coldTwin),
      ),
    );
  }

  /** Returns one line for each difference that the reference does not list. */
  async differencesOf(setup: Setup): Promise<string[]> {
    const { transport } = this;
    const plain = await (this.plain ??= observe(transport, PLAIN, this.plainCells));
    const broken = [...plain].find(([, { hang }]) => hang);
    if (broken) return [`${broken[0].name}: hangs in plain Nest until ${broken[1].hang}`];
    const cells = this.cells.filter((cell) => !cell.handler.isTimed || !setup.guards);
    if (cells.length === 0) throw new Error('No handler is selected.');
    return [...(await observe(transport, setup, cells))].flatMap(([cell, seen]) =>
      this.faultsOf(setup, cell, seen, plain).map((fault) => `${cell.name}: ${fault}`),
    );
  }

  private faultsOf(setup: Setup, cell: Cell, seen: Observation, plain: Observations): string[] {
    if (seen.hang) return [`hangs until ${seen.hang}`];
    const faults: string[] = [];
    const expectOneOf = (what: string, actual: unknown, ...allowed: unknown[]): void => {
      if (!allowed.some((one) => isDeepStrictEqual(one, actual)))
        faults.push(`${what} ${JSON.stringify(actual)} instead of ${JSON.stringify(allowed[0])}`);
    };
    const { handler, departure } = cell;
    const guards = setup.guards?.length ?? 0;
    const expected = plain.get(cell) as Observation;
    const attended = (like: Handler | undefined): Observation[] =>
      [...plain].flatMap(([other, observation]) =>
        guards > 0 && isAttended(other, cell, like) ? [observation] : [],
      );

    // A guard may deliver a value that plain Nest misses, and finish work that it cancels.
    const delivered = attended(handler.coldTwin).map(({ client }) => client);
    expectOneOf('the client sees', seen.client, expected.client, ...delivered);
    const finished = departure ? attended(handler).map(({ effects }) => effects) : [];
    const notStarted = guards > 0 && departure === 'guard' ? [[]] : [];
    // Older versions of Nest subscribe to the stream of a client that has left.
    const notStreamed =
      guards > 0 && departure === 'method' && this.endsWithClient(cell) ? [expected.effects.slice(0, 2)] : [];
    expectOneOf(
      'the effects are',
      seen.effects,
      expected.effects,
      ...finished,
      ...notStarted,
      ...notStreamed,
    );
    if (departure === 'method' || (departure === 'work' && !this.endsWithClient(cell)))
      expectOneOf('without a client, the locks are', seen.heldWithoutClient, ...this.locksOf(setup, cell));
    const isStream = this.endsWithClient(cell) || (handler.isObservable && handler.isEndless);
    const isCancelled = isStream && departure !== undefined && !seen.hasCompleted;
    const isDone = seen.effects.includes(CALLED) && !seen.effects.includes(FAILED) && !isCancelled;
    if (setup.isOnce) expectOneOf('the key is', seen.key, isDone ? 'done' : 'free');
    return faults;
  }

  private endsWithClient({ handler }: Cell): boolean {
    return this.transport.isStreaming === true && handler.isObservable === true;
  }

  /** A lock ends with its method. Only a once-per-key key waits for the response of a callback. */
  private locksOf({ guards = [], isOnce }: Setup, { handler, departure }: Cell): number[] {
    return [departure === 'work' && handler.parameters ? Number(isOnce === true) : guards.length];
  }
}

/** Whether the other cell is like this one, but has the given handler and a client that stays. */
function isAttended(other: Cell, { form, isIntercepted }: Cell, handler: Handler | undefined): boolean {
  return (
    other.handler.name === handler?.name &&
    other.form === form &&
    other.isIntercepted === isIntercepted &&
    !other.departure
  );
}
