/**
 * Basic authentication with brute-force protection.
 *
 * A proxy thread is blocked while it checks a password, so unlimited guessing would stall all sites. Wrong
 * passwords are counted per client address and site. Above the limit, the client gets a 429 without a
 * password check.
 */

/** Placeholder for the backend's name, which is also the name of its userlist. */
export const backendPlaceholder = "@backend";

export const guessesMax = 20;
const periodS = 10;

/**
 * The name and rules of the backend whose stick table counts wrong passwords. A key in that table is the
 * client address plus the site's backend.
 */
export const guesses = "guesses";
export const guessesRules: readonly string[] = [
  `stick-table type string len 96 size 100k expire ${2 * periodS}s store gpc0,gpc0_rate(${periodS}s)`,
];

/** Prefix of the only rule that contains `backendPlaceholder`. */
export const checkingRule = "http-request set-var(txn.known) ";

export function passwordRules(realm: string): readonly string[] {
  const isKnown = "{ var(txn.known) -m bool }";
  const refusal = 'status 429 content-type text/plain string "too many wrong passwords\\n"';
  return [
    // A browser's first request has no password. Such a request needs no expensive check, so it is not
    // counted.
    `http-request track-sc1 src,ipmask(32,64),concat(/,txn.to,) table ${guesses} if { req.fhdr(authorization) -m found }`,
    `http-request return ${refusal} hdr Retry-After ${periodS} if { sc_gpc0_rate(1) ge ${guessesMax} }`,
    `${checkingRule}http_auth(${backendPlaceholder})`,
    `http-request sc-inc-gpc0(1) unless ${isKnown}`,
    `http-request auth realm ${realm} unless ${isKnown}`,
  ];
}
