/** The package version. A test compares it with package.json. */
export const VERSION = '0.13.0';
