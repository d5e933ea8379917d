/** A custom pg query that runs a prepared statement without a Describe message. */

/** The protocol connection that pg passes to custom queries. */
export interface PostgresWire {
  readonly stream: { cork?(): void; uncork?(): void };
  /** The text of each prepared statement, by name. */
  readonly parsedStatements: Readonly<Record<string, string>>;
  /** The statements being prepared; absent in older versions of pg. */
  readonly submittedNamedStatements?: Record<string, string>;
  parse(statement: { readonly name: string; readonly text: string }): void;
  bind(values: { readonly statement: string; readonly values: readonly string[] }): void;
  execute(portal: object): void;
  sync(): void;
}

type Callback = (error: Error | undefined, rows: readonly string[]) => void;

/**
 * A statement that is prepared once per connection and returns one text column. It uses pg's Submittable interface, as
 * pg-cursor does, because pg's own query requests a row description each time, which costs more than the result.
 */
export class PreparedQuery {
  private readonly rows: string[] = [];

  /** @param callback wrapped by pg when a query timeout is set */
  constructor(
    readonly name: string,
    readonly text: string,
    private readonly values: readonly string[],
    readonly query_timeout: number,
    public callback: Callback,
  ) {}

  /** Called by pg, as are the handlers below. */
  submit(wire: PostgresWire): null {
    const { name, text, values } = this;
    const { stream, parsedStatements, submittedNamedStatements = {} } = wire;
    stream.cork?.();
    try {
      if ((parsedStatements[name] ?? submittedNamedStatements[name]) === undefined) {
        wire.parse({ name, text });
        submittedNamedStatements[name] = text;
      }
      wire.bind({ statement: name, values });
      wire.execute({});
      wire.sync();
    } finally {
      stream.uncork?.();
    }
    return null;
  }

  handleDataRow({ fields }: { readonly fields: readonly string[] }): void {
    this.rows.push(fields[0] ?? '');
  }

  handleError(error: Error): void {
    this.callback(error, []);
  }

  /** The statement is committed only at this point. */
  handleReadyForQuery(): void {
    this.callback(undefined, this.rows);
  }

  handleRowDescription(): void {}

  handleCommandComplete(): void {}

  handleEmptyQuery(): void {}

  handlePortalSuspended(): void {}
}

/** A client that accepts custom queries. */
interface SubmittableClient {
  /** Absent in other clients, such as pg-native. */
  readonly connection?: object;
  /** Pipelining supports only pg's own queries. */
  readonly pipeline?: boolean;
  query(step: PreparedQuery): unknown;
}

export function acceptsCustomQueries(client: object): client is SubmittableClient {
  const { connection, pipeline = false } = client as Partial<SubmittableClient>;
  return connection !== undefined && 'parsedStatements' in connection && !pipeline;
}
