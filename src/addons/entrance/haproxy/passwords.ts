/**
 * A thread of the proxy serves nobody while it checks a password, so a visitor who guesses without a bound would hold up all sites.
 * Wrong passwords are counted by address and site, and past the bound none is checked.
 */

/** Stands for the name of the backend, which is that of its list of users too. */
export const ownName = "@backend";

export const guessesMax = 20;
const periodS = 10;

/** The backend that has the counts, and its lines. A key is an address and the site's entry in the map. */
export const guesses = "guesses";
export const guessesRules: readonly string[] = [
  `stick-table type string len 96 size 100k expire ${2 * periodS}s store gpc0,gpc0_rate(${periodS}s)`,
];

/** The one rule that has `ownName` begins so. */
export const checkingRule = "http-request set-var(txn.known) ";

export function passwordRules(realm: string): readonly string[] {
  const isKnown = "{ var(txn.known) -m bool }";
  const refusal = 'status 429 content-type text/plain string "too many wrong passwords\\n"';
  return [
    // A browser asks without a password first, which costs nothing.
    `http-request track-sc1 src,ipmask(32,64),concat(/,txn.to,) table ${guesses} if { req.fhdr(authorization) -m found }`,
    `http-request return ${refusal} hdr Retry-After ${periodS} if { sc_gpc0_rate(1) ge ${guessesMax} }`,
    `${checkingRule}http_auth(${ownName})`,
    `http-request sc-inc-gpc0(1) unless ${isKnown}`,
    `http-request auth realm ${realm} unless ${isKnown}`,
  ];
}
