import { parseArgs, type ParseArgsConfig } from 'node:util';

const MAX_RUN_MS = 120_000;
const MAX_CLEANUP_MS = 20_000;

type Options = NonNullable<ParseArgsConfig['options']>;

/** Command-line definition of a sample. */
export interface Sample<O extends Options> {
  readonly help: string;
  /** Flags other than `--help`. */
  readonly options: O;
  /** Printed when all checks pass. */
  readonly successMessage: string;
  /** The sample runs until interrupted, and an interruption counts as success. */
  readonly runsUntilStopped?: boolean;
  /** @returns a message for each failed check */
  run(
    flags: ReturnType<typeof parseArgs<{ options: O }>>['values'],
    cleanup: Cleanup,
  ): Promise<readonly string[]>;
}

/** A usage error. Its message is printed with the help text, and the exit code is 2. */
export class FlagError extends Error {}

/** Cleanup steps, run in reverse order on success and on failure. */
export class Cleanup {
  private readonly steps: (() => unknown)[] = [];

  add(step: () => unknown): void {
    this.steps.push(step);
  }

  async run(): Promise<void> {
    for (let step = this.steps.pop(); step; step = this.steps.pop()) {
      try {
        await step();
      } catch (error) {
        console.error(`Cleanup failed: ${messageOf(error)}`);
        process.exitCode = 1;
      }
    }
  }
}

/** Runs the sample, always cleans up, and exits the process, with code 0 on success. */
export async function runSample<O extends Options>({
  help,
  options,
  successMessage,
  runsUntilStopped = false,
  run,
}: Sample<O>): Promise<void> {
  // Ignore EPIPE, as from piping to `head`, so that cleanup still runs.
  process.stdout.on('error', () => undefined);
  if (process.argv.includes('--help')) return console.log(help);

  const cleanup = new Cleanup();
  let problems: readonly string[];
  try {
    problems = await Promise.race([
      run(readFlags(options), cleanup),
      runsUntilStopped ? stopped().then(() => []) : interruption(),
    ]);
  } catch (error) {
    if (error instanceof FlagError) {
      console.error(`${error.message}\n\n${help}`);
      process.exit(2);
    }
    problems = [messageOf(error)];
  }
  setTimeout(() => process.exit(1), MAX_CLEANUP_MS).unref();
  await cleanup.run();
  console.log('');
  for (const problem of problems) console.error(`✘ ${problem.replace(/\.?$/, '.')}`);
  if (problems.length === 0) console.log(`✔ ${successMessage}`);
  process.exit(problems.length === 0 ? process.exitCode : 1);
}

function readFlags<O extends Options>(options: O) {
  try {
    return parseArgs({ options }).values;
  } catch (error) {
    // Keep the first sentence; the rest is about positional arguments.
    const [problem = ''] = messageOf(error).split(/(?<=\.) /);
    throw new FlagError(problem.replace(/\.?$/, '.'), { cause: error });
  }
}

/** Resolves with the signal's name on Ctrl-C or another termination signal. */
function stopped(): Promise<string> {
  return new Promise((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => resolve(signal));
  });
}

/** Rejects on a termination signal or when the run times out. */
function interruption(): Promise<never> {
  return new Promise((_, reject) => {
    void stopped().then((signal) => reject(new Error(`Stopped by ${signal}`)));
    const timeout = new Error(
      `Timed out after ${MAX_RUN_MS / 1_000} s: the sample is stuck or the machine is overloaded`,
    );
    setTimeout(() => reject(timeout), MAX_RUN_MS).unref();
  });
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
