import { LockConfigurationError } from '../common/errors/errors.js';
import { redact } from '../common/errors/redact.js';
import { VERSION } from '../common/version.js';
import { isOutcomeUnknown } from '../core/backend-calls/outcome.js';
import { CHANGES_STATE, parseCommandLine, USAGE, UsageError } from './command-line.js';
import { COMMANDS } from './commands/index.js';
import { createCommandIo, escaped, type Terminal } from './command-io.js';
import { withHints } from './error-hints.js';
import { passwordMaskOf, type Mask } from './password-mask.js';

/**
 * Runs one CLI command. Never rejects.
 *
 * @returns the exit code: 0 for success, 1 for a failure or negative result, 2 for a usage error; `lock` has more
 */
export async function runCommandLine(args: readonly string[], terminal: Terminal): Promise<number> {
  let mask: Mask = (text) => text;
  let changesState = false;
  try {
    const call = parseCommandLine(args, terminal.environment);
    if (call === 'help' || call === 'version') {
      terminal.output.write(`${call === 'help' ? USAGE : VERSION}\n`);
      return 0;
    }
    mask = passwordMaskOf([call.subject, call.messageId]);
    const io = createCommandIo(call.json, terminal, mask);
    for (const warning of call.warnings) io.note(`Warning: ${warning}`);
    changesState = CHANGES_STATE.has(call.command);
    return await COMMANDS[call.command](call, io, terminal.environment);
  } catch (error) {
    terminal.notes.write(escaped(mask(redactArguments(withHints(error), args))));
    if (changesState && isOutcomeUnknown(error))
      terminal.notes.write(
        'The outcome is unknown. Check the current state before you repeat the command.\n',
      );
    // lock settings come from flags, so configuration errors are usage errors
    if (!(error instanceof UsageError || error instanceof LockConfigurationError)) return 1;
    terminal.notes.write('Try: nestjs-interlock --help\n');
    return 2;
  }
}

/** Usage errors quote arguments, and a misplaced one may be the URL. An unknown option is quoted up to its `=`. */
function redactArguments(message: string, args: readonly string[]): string {
  let text = message;
  for (const arg of args) {
    const masked = redact(arg);
    if (masked === arg) continue;
    const [option = ''] = arg.split('=', 1);
    for (const part of /^--.*:/.test(option) ? [arg, option] : [arg])
      for (const form of [part, JSON.stringify(part).slice(1, -1)])
        text = text.replaceAll(form, () => masked);
  }
  return text;
}
