import { Logger } from '@nestjs/common';
import { printable } from '../../common/errors.js';

/** The output of the loggers in this folder. */
export interface LogSink {
  log(line: string): void;
  warn(line: string): void;
  debug(line: string): void;
}

/** Writes to Nest's logger, escaping the control characters that keys and errors may contain. */
export function nestLogSink(context: string): LogSink {
  const logger = new Logger(context);
  return {
    log: (line) => logger.log(printable(line)),
    warn: (line) => logger.warn(printable(line)),
    debug: (line) => logger.debug(printable(line)),
  };
}
