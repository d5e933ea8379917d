/** Warns of input that is valid, but probably not what its author meant. Refusing it would break running programs. */
import { systemClock, type Clock } from '../../common/time/clock.js';
import { unquote } from '../../common/input/option-values.js';
import { quote } from '../../common/errors/errors.js';
import { redact } from '../../common/errors/redact.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import { probableMonths, probableSeconds } from './duration-units.js';
import { describeFlaw, flawOf, type KeyFlaw } from './key-flaws.js';

/** Options whose values are options. */
const NESTED: ReadonlySet<string> = new Set(['retry', 'dedupe']);
/** The word that starts a key such as `order:7`, which stands for the code that builds it. */
const FAMILY = /^[A-Za-z]{3,40}(?![A-Za-z\d])/;

/** The parts of a lock service that the warnings need. */
export interface InputOwner {
  readonly clock: Clock;
  readonly log: { warn?(message: string): void } | undefined;
}

const byLog = new WeakMap<object, InputWarnings>();

/** Returns the warnings of a lock service, which all its features share. */
export function inputWarningsOf({ clock, log = {} }: InputOwner): InputWarnings {
  let warnings = byLog.get(log);
  // a test that supplies a clock counts in milliseconds on purpose
  if (!warnings) byLog.set(log, (warnings = new InputWarnings(log, clock === systemClock)));
  return warnings;
}

/** Logs each mistake once. No method throws, and invalid values are left to the validation. */
export class InputWarnings {
  private readonly logged = new WarnOnce();

  constructor(
    private readonly log: NonNullable<InputOwner['log']>,
    private readonly checksSeconds: boolean,
  ) {}

  /** @param subject the owner of the options, such as `Orders.settle` or `a push`; not derived from a call's values */
  checkDurations(subject: string, options: object | undefined, path = ''): void {
    if (typeof options !== 'object') return;
    for (const name in options) {
      const given: unknown = options[name as keyof typeof options];
      if (typeof given === 'object' && given !== null) {
        if (NESTED.has(name) && path === '') this.checkDurations(subject, given, `${name}.`);
        continue;
      }
      // Most durations are in s or ms, which cannot be misread. The options of every lock call pass through here.
      if (typeof given === 'string' && given.endsWith('s')) continue;
      const value = typeof given === 'string' ? unquote(given) : given;
      const months = probableMonths(name, value);
      if (months !== undefined)
        this.once(
          `${subject} ${path}${name} in months`,
          () =>
            `The ${path}${name} of ${subject} is '${months}M', which means minutes, not months; for a month ${name === 'every' ? "use cron, as in '0 0 1 * *'" : "write '30d'"}. If minutes are intended, write '${months}m'.`,
        );
      const ms = this.checksSeconds ? probableSeconds(name, value) : undefined;
      if (ms === undefined) continue;
      this.once(
        `${subject} ${path}${name}`,
        () =>
          `The ${path}${name} of ${subject} is ${ms} ms, because numbers are milliseconds; for seconds write '${ms}s'. If it is intended, write '${ms}ms'.`,
      );
    }
  }

  /** @param what such as `name of the latch` */
  checkName(what: string, name: unknown): void {
    if (typeof name !== 'string') return;
    const flaw = flawOf(name);
    if (flaw) this.once(idOf(`${what} ${familyOf(name)}`, flaw), () => `The ${what} ${describe(name, flaw)}`);
  }

  /**
   * @param pattern the template or label that the keys come from, if any
   * @param locate names the caller; called only for a warning
   */
  checkLockKeys(keys: unknown, pattern: string | undefined, locate: () => string): void {
    for (const key of [keys].flat()) {
      if (typeof key !== 'string') continue;
      const flaw = flawOf(key);
      if (!flaw) continue;
      const message = (): string => `The lock key ${describe(key, flaw)} (${locate()})`;
      this.once(idOf(pattern ?? familyOf(key), flaw), message);
    }
  }

  /** Reports a template's literal text at startup, so that its calls need not. */
  warnOfTemplate(pattern: string | undefined, message: string): void {
    this.log.warn?.(message);
    if (pattern !== undefined) this.logged.markIfNew(idOf(pattern, { kind: 'placeholder', text: '' }));
  }

  /** @param id names the mistake; not derived from a call's values */
  once(id: string, message: () => string): void {
    if (this.logged.markIfNew(id)) this.log.warn?.(message());
  }
}

function describe(key: string, flaw: KeyFlaw): string {
  return `${quote(redact(key))} ${describeFlaw(flaw)}`;
}

export function familyOf(key: string): string {
  return FAMILY.exec(key)?.[0] ?? '';
}

/** The text of a placeholder is left out, because a client could vary it. */
function idOf(source: string, { kind, text }: KeyFlaw): string {
  return `${source} ${kind === 'placeholder' ? kind : text}`;
}
