/** Detects decorated handlers whose feature module is not imported. */
import { show } from '../../common/errors/errors.js';
import { markedMethods, markMethod } from './marked-method.js';
import type { NestProviders } from './nest-providers.js';

const REQUIREMENTS = Symbol.for('nestjs-interlock.required-modules');

/** The feature module that calls a decorated method. */
interface Requirement {
  readonly decorator: string;
  readonly module: string;
  /** The token of the module's service, by the name of the lock service. */
  readonly token: (locks?: string) => symbol;
  readonly locks: string | undefined;
}

/** Records that a method is only called if the application imports that module. */
export function requireModule(requirement: Requirement): MethodDecorator {
  return markMethod(REQUIREMENTS, requirement.decorator, () => requirement);
}

/** Describes each handler whose module is missing. */
export function* unservedHandlers(providers: NestProviders): Iterable<string> {
  for (const { site, note } of markedMethods<Requirement>(REQUIREMENTS, providers)) {
    if (isServed(note, providers)) continue;
    const { decorator, module, locks } = note;
    const options =
      locks === undefined ? '' : `{ ${note.module === 'LockModule' ? 'name' : 'locks'}: ${show(locks)} }`;
    yield `${site} will never be called: ${decorator} needs ${module}.forRoot(${options}), which no module imports. Import it${options && ', or correct the locks option'}.`;
  }
}

function isServed({ token, locks }: Requirement, providers: NestProviders): boolean {
  try {
    return providers.get(token(locks)) !== undefined;
  } catch {
    // an invalid name has no token
    return false;
  }
}
