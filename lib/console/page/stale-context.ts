import { createContext } from 'preact';

/** Whether the data on the page may be out of date. */
export const StaleContext = createContext(false);
