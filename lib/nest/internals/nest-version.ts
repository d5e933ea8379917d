import * as nestCommon from '@nestjs/common';

/** Detects Nest 10. Nest exports no version number, but added this class in 11.0.0. */
export const IS_NEST_10 = !('IntrinsicException' in nestCommon);
