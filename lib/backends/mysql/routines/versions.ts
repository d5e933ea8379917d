/** The procedures that each usable version consists of. */
import { procedureName, VERSION, type MysqlNames, type RoutineVersion } from '../mysql-names.js';
import { PROCEDURES } from './definitions.js';

const OF_VERSION_7 = [
  'abandon',
  'abandon_step',
  'claim',
  'claim_step',
  'count',
  'enter',
  'evict',
  'evict_step',
  'leave',
  'pass',
  'pass_step',
  'rejoin',
  'release',
  'release_step',
  'renew',
  'renew_step',
  'settle',
  'sleep',
  'stay',
  'stay_step',
  'sweep',
  'sweep_step',
  'turn',
  'wake',
];

const REQUIRED: Readonly<Record<RoutineVersion, readonly string[]>> = {
  7: OF_VERSION_7,
  8: [...OF_VERSION_7, 'guarded', 'renew_guarded', 'renew_guarded_step'],
  9: PROCEDURES.filter((procedure) => procedure !== 'batch_key'),
  10: PROCEDURES,
  [VERSION]: PROCEDURES,
};

/** Returns the qualified names of the procedures that locks need. */
export function proceduresOf(names: MysqlNames): readonly string[] {
  return REQUIRED[names.version].map((procedure) => procedureName(names, procedure));
}
