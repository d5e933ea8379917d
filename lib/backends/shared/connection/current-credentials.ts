/**
 * Makes the options of a derived connection read their credentials from the original at each login. Applications renew
 * a token by assigning it to the options of their client, and a copy would keep the expired one.
 *
 * @param current returns the credentials by option name, always with the same names
 */
export function followCredentials<Options extends object>(
  options: Options,
  current: () => Readonly<Record<string, unknown>>,
): Options {
  for (const name of Object.keys(current())) {
    // pg hides the password from logs this way.
    const { enumerable = true } = Object.getOwnPropertyDescriptor(options, name) ?? {};
    Object.defineProperty(options, name, {
      get: () => current()[name],
      // A connector or a subclass of the client may assign its own credentials before each login.
      set(this: object, value: unknown) {
        Object.defineProperty(this, name, { value, writable: true, enumerable, configurable: true });
      },
      enumerable,
      configurable: true,
    });
  }
  return options;
}
