import { Jobs as Letters } from './letters.js';
import { Jobs as Billing } from './billing.js';
import { Reports as Archive } from './archive.js';
import { start } from './replica.js';
import { Reports } from './reports.js';

await start(Billing, Letters, Reports, Archive);
