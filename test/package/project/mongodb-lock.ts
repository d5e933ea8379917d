// ../smoke.ts compiles this without the driver installed, and runs it as a bundle that contains the driver.
import { LockService } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';

const locks = new LockService(mongodb(process.env['MONGODB_URL'] ?? '', { collection: 'bundled' }), {
  prefix: 'interlock',
});
void locks
  .using(`process:${process.pid}`, async ({ fence }) => console.log(`fencing token ${fence}`))
  .finally(() => locks.stop());
