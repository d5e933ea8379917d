import * as nestCommon from '@nestjs/common';

/** Nest exports no version number; this class was added in 11.0.0. */
export const IS_NEST_10 = !('IntrinsicException' in nestCommon);
