import { Logger } from '@nestjs/common';
import { printable } from '../../common/errors.js';

/** Where the lines of a log go, by how much they matter. */
export interface LogLines {
  log(line: string): void;
  warn(line: string): void;
  debug(line: string): void;
}

/** To Nest's logger. Keys, and errors that name them, may have anything in them. */
export function linesTo(context: string): LogLines {
  const logger = new Logger(context);
  return {
    log: (line) => logger.log(printable(line)),
    warn: (line) => logger.warn(printable(line)),
    debug: (line) => logger.debug(printable(line)),
  };
}
