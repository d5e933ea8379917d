/** The commands for the markers of once-per-key calls. */
import { quote } from '../../common/errors/errors.js';
import type { OnceMarkers, OnceStatus } from '../../core/server/once-markers.js';
import { msText, type CommandIo } from '../command-io.js';
import { underPrefix, type CommandCall } from '../command-line.js';

const HOUR_MS = 3_600_000;

export async function inspectOnce(markers: OnceMarkers, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: key = '' } = call;
  const status = await markers.inspect(key);
  io.print(status && { key, ...status }, () => describe(status, call));
  return status ? 0 : 1;
}

export async function clearOnce(markers: OnceMarkers, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: key = '', yes, force } = call;
  const report = (cleared: boolean, text: string): number => {
    io.print({ key, cleared }, () => text);
    return cleared ? 0 : 1;
  };
  const status = await markers.inspect(key);
  if (!status) return report(false, describe(status, call));
  if (status.state === 'running' && !force)
    return report(
      false,
      `${describe(status, call)} Add --force to evict the call; it may then overlap the next one.`,
    );
  const confirm = (shown: OnceStatus): Promise<boolean> => {
    io.note(describe(shown, call));
    return io.confirm('Clear this key? The next call with it does the work again.');
  };
  const cleared = await markers.clear(key, force, yes ? undefined : confirm);
  return report(cleared, cleared ? `${quote(key)} was cleared.` : 'Nothing was cleared.');
}

function describe(status: OnceStatus | null, call: CommandCall): string {
  const key = quote(call.subject ?? '');
  if (!status) return `${key} is neither running nor done ${underPrefix(call)}.`;
  const { state, identity, expiresInMs } = status;
  if (state === 'running') return `${key} is running on ${identity}.`;
  const left = expiresInMs < 2 * HOUR_MS ? msText(expiresInMs) : `${Math.round(expiresInMs / HOUR_MS)} h`;
  return `${key} was done by ${identity}; its marker expires in ${left}.`;
}
