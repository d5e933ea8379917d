/** Recognizes and explains TLS certificate errors. */

const CERTIFICATE_PROBLEMS: readonly (readonly [RegExp, string])[] = [
  [
    /certificate has expired|certificate is not yet valid/i,
    'its certificate has expired or is not yet valid: renew it, or correct the clock of this machine',
  ],
  [
    /does not match certificate/,
    'its certificate is for another host: connect with the host name in the certificate',
  ],
  [
    /alert certificate required|requires a valid client certificate/,
    'it requires a client certificate: add one to the TLS settings',
  ],
];

/** Matches the errors of Node.js for a server certificate from an unknown CA. */
export const UNTRUSTED_CERTIFICATE = /self[- ]signed certificate|unable to (verify|get) .*certificate/i;

/**
 * Continues the remedy for an unknown CA. Some hosting providers sign their own certificates and publish no CA.
 *
 * @param setting turns the verification off
 */
export function orWithoutCa(setting: string): string {
  return `; if your provider supplies no CA, ${setting} encrypts without verifying the server`;
}

/** Appends the remedy to a message if it is about an unknown CA. */
export function withCaRemedy(message: string, remedy: string): string {
  return UNTRUSTED_CERTIFICATE.test(message)
    ? `${message} Its certificate is not trusted: ${remedy}.`
    : message;
}

/** For backends whose `tls` option is that of Node.js. */
export const TLS_OPTION_REMEDY = `pass the issuing CA in \`tls: { ca }\`${orWithoutCa('`tls: { rejectUnauthorized: false }`')}`;

/** Returns the cause and remedy of a certificate error, other than an unknown CA, whose remedy varies. */
export function certificateProblemOf(message: string): string | undefined {
  return CERTIFICATE_PROBLEMS.find(([pattern]) => pattern.test(message))?.[1];
}

/** True for a certificate error, which a retry against the same server cannot fix. */
export function isCertificateError(message: string): boolean {
  return UNTRUSTED_CERTIFICATE.test(message) || certificateProblemOf(message) !== undefined;
}
