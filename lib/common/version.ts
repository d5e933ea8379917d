/** The package version. A test compares it with package.json. */
export const VERSION = '0.14.0';
