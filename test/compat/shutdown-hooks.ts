/**
 * Released tests compare the whole text of alerts, which has one more sentence in a process without a SIGTERM listener.
 * A real listener would keep Jest from ending its workers, so only the count says that there is one.
 */
const listenerCount = process.listenerCount.bind(process);

process.listenerCount = (name: string) => (name === 'SIGTERM' ? 1 : listenerCount(name));
