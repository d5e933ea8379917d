import { currentLease } from 'nestjs-interlock';

/** A message from an instance to the test. */
export type Report =
  | { readonly what: 'ready'; readonly classes: readonly string[]; readonly warnings: readonly string[] }
  | { readonly what: 'ran'; readonly job: string; readonly tick: string };

export function report(told: Report): void {
  process.send?.(told);
}

export function ran(job: string): void {
  const [, tick = ''] = /:(\d{4}-.+)$/.exec(currentLease()?.key ?? '') ?? [];
  report({ what: 'ran', job, tick });
}
