import { safeties } from '../contestants/safeties.js';
import { callsColumn, spreadColumns, timesColumn } from './columns.js';
import type { Discipline } from './discipline.js';
import { pacesOf } from './sequential.js';

/** What it costs that a lock outlives a server. */
export const safety: Discipline = {
  name: 'safety',
  title:
    'One primary, one with a replica that confirms, and five masters: acquire and release, one after the other',
  server: 'quorum',
  moreServers: ['replicated'],
  turns: 3,
  columns: [...spreadColumns('µs/cycle', 0), timesColumn('one primary'), callsColumn],
  bars: [],
  entries: pacesOf(safeties),
};
