/** Every run in a job's history carries its result, so it must be small. */
const MAX_RESULT_LENGTH = 1_000;

/** Returns a JSON copy of a handler's result; undefined if it is too large, or not JSON. */
export function storedResultOf(result: unknown): unknown {
  let values = 0;
  try {
    const json = JSON.stringify(result, (_key, value: unknown) => {
      // ends the traversal of a large result early
      if (++values > MAX_RESULT_LENGTH) throw new RangeError('The result is too large.');
      return value;
    }) as string | undefined;
    return json !== undefined && json.length <= MAX_RESULT_LENGTH ? JSON.parse(json) : undefined;
  } catch {
    return undefined;
  }
}
