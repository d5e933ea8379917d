import pg from 'pg';
import { countCalls } from '../../command-count.js';

/** Counts all pg statements of this process. */
countCalls(pg.Client.prototype, 'query');
