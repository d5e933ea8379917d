import { Logger } from '@nestjs/common';
import { describeError } from '../../common/errors/describe-error.js';
import { oneLine, printable } from '../../common/errors/errors.js';
import { maskPasswords } from '../../common/errors/redact.js';

/** The output of the loggers in this folder. No method throws. */
export interface LogSink {
  log(line: string): void;
  warn(line: string): void;
  debug(line: string): void;
  error(line: string, stack?: string): void;
}

/**
 * Writes to Nest's logger. All lines of this package pass through here, which escapes the line breaks and control
 * characters that names and errors may contain, and masks the passwords of URLs.
 * The application's logger may throw, which must not interrupt a renewal, a release or an election.
 */
export function nestLogSink(context: string): LogSink {
  const logger = new Logger(context);
  const write = (level: keyof LogSink, text: string, ...stack: string[]): void => {
    const line = maskPasswords(text);
    try {
      logger[level](oneLine(line), ...stack.map(indented));
    } catch (thrown) {
      if (level === 'debug') return;
      const { error } = describeError(thrown);
      process.emitWarning(oneLine(`The application's logger threw (${error}) at: [${context}] ${line}`));
    }
  };
  return {
    log: (line) => write('log', line),
    warn: (line) => write('warn', line),
    debug: (line) => write('debug', line),
    error: (line, stack) => write('error', line, ...(stack === undefined ? [] : [stack])),
  };
}

/** A stack repeats the error's message, whose further lines must not pass for log entries. */
function indented(stack: string): string {
  return printable(maskPasswords(stack)).replace(/\n(?! |Caused by: )/g, '\n  ');
}
