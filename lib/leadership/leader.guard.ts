import {
  Inject,
  Injectable,
  mixin,
  Optional,
  type CanActivate,
  type ExecutionContext,
  type Type,
} from '@nestjs/common';
import { LockConfigurationError } from '../common/errors/errors.js';
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { checkGroup, DEFAULT_GROUP } from './leadership-settings.js';
import { LeaderService } from './leader.service.js';
import { leaderServiceToken } from './leader.tokens.js';
import { recordDeclaration } from '../nest/discovery/declared-options.js';

const OPTIONS = optionNames<NonNullable<Parameters<typeof LeaderGuard.of>[1]>>({ locks: true });

/**
 * Admits requests and messages on the leader, and rejects them on followers with a `NotLeaderError` that
 * names the leader. Uses the group `default`; see {@link LeaderGuard.of} for other groups.
 *
 * It checks only before the handler runs. Use `@LeaderOnly` if the handler must not outlast the term.
 *
 * >```ts
 * >@UseGuards(LeaderGuard.of('reports'))
 * >@Post('reports')
 * >create() {}
 * >```
 */
@Injectable()
export class LeaderGuard implements CanActivate {
  protected readonly group: string = DEFAULT_GROUP;

  /** @param leaders the module's leader service; without it, every request is rejected */
  constructor(@Optional() @Inject(leaderServiceToken()) protected readonly leaders?: LeaderService) {
    leaders?.join(this.group);
  }

  /**
   * Creates a guard for another election group, or for a named lock service.
   *
   * @throws LockConfigurationError immediately if the group name is invalid
   */
  static of(group: string, options: { readonly locks?: string } = {}): Type<LeaderGuard> {
    checkGroup(group);
    assertKnownKeys('option of LeaderGuard', options, OPTIONS);

    @Injectable()
    class GroupLeaderGuard extends LeaderGuard {
      protected override readonly group = group;

      constructor(@Optional() @Inject(leaderServiceToken(options.locks)) leaders?: LeaderService) {
        super();
        Object.assign(this, { leaders });
        leaders?.join(group);
      }
    }
    const enhancer = `the LeaderGuard of "${group}"`;
    recordDeclaration(GroupLeaderGuard.prototype, { property: 'canActivate', options, enhancer });
    return mixin(GroupLeaderGuard);
  }

  /** Resolves with true on the leader, and rejects with `NotLeaderError` on a follower. */
  async canActivate(_context: ExecutionContext): Promise<boolean> {
    const { leaders, group } = this;
    if (!leaders) {
      throw new LockConfigurationError(
        `A handler is guarded by LeaderGuard ("${group}"), but there is no leader service for it: import LockModule.forRoot(), or LockTestingModule in a test. Nothing has run.`,
      );
    }
    if (leaders.isLeader(group) || (await leaders.runner.grantedTerm(group))) return true;
    throw await leaders.runner.refusal(group);
  }
}
