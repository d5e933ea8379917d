import { create, type Acl } from './requests.js';
import type { Session } from './session.js';
import { Code, isRejection } from './zookeeper-failure.js';

/** Creates a persistent node and its ancestors, unless they exist. */
export async function createPath(session: Session, path: string, access: Acl): Promise<void> {
  const make = (): Promise<unknown> => session.call(create(path, 'persistent', access));
  try {
    await make().catch(async (error: unknown) => {
      const parent = path.slice(0, path.lastIndexOf('/'));
      if (!isRejection(error, Code.noNode) || parent === '') throw error;
      await createPath(session, parent, access);
      await make();
    });
  } catch (error) {
    if (!isRejection(error, Code.nodeExists)) throw error;
  }
}
