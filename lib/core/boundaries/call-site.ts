const MAX_FRAMES = 3;

/** Records the stack, and formats it only if a problem is reported. */
export class CallSite {
  private readonly trace: { stack?: string } = {};

  constructor() {
    const limit = Error.stackTraceLimit;
    // A database library and its adapter can fill the default of 10 frames, leaving none for the application.
    // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
    Reflect.set(Error, 'stackTraceLimit', Math.max(limit, 20));
    Error.captureStackTrace(this.trace);
    Reflect.set(Error, 'stackTraceLimit', limit);
  }

  /** The application's first frames. In a bundle, where they cannot be told from a library's, all frames. */
  toString(): string {
    const frames = String(this.trace.stack)
      .split('\n')
      .slice(1)
      .map((line) => line.trim());
    // The first frame is the constructor above, so its path shows where this package is installed.
    const packageFolder = /([^\s(]+[\\/](?:lib|dist))[\\/]/
      .exec(frames[0] ?? '')?.[1]
      ?.replace('file://', '');
    // V8 prints built-in functions as `Array.map (<anonymous>)` and `Promise.all (index 0)`.
    const isLibraryFrame = (frame: string): boolean =>
      /node_modules|node:|<anonymous>\)$|\(index \d+\)$/.test(frame) ||
      (packageFolder !== undefined && frame.includes(packageFolder));
    const appFrames = frames.filter((frame) => !isLibraryFrame(frame)).slice(0, MAX_FRAMES);
    return (appFrames.length > 0 ? appFrames : frames).join(', ') || 'at an unknown call site';
  }
}
