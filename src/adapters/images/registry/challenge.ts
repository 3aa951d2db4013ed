/** Parser for the WWW-Authenticate header (RFC 9110 11.6.1). */

export interface Challenge {
  /** In lower case, such as `bearer`. */
  readonly scheme: string;
  /** Parameters by lower-case name. */
  readonly parameters: ReadonlyMap<string, string>;
}

/** Matches a bare token (a scheme) or `name=value` (a parameter of the preceding scheme). */
const partPattern = /([\w-]+)(?:\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+)))?/g;

/** Returns the preferred challenge in a header: Bearer, then Basic, then the first. */
export function chooseChallenge(header: string): Challenge | undefined {
  const challenges: { readonly scheme: string; readonly parameters: Map<string, string> }[] = [];
  for (const [, word = "", quoted, bare] of header.matchAll(partPattern)) {
    const value = quoted?.replace(/\\(.)/g, "$1") ?? bare;
    if (value === undefined) challenges.push({ scheme: word.toLowerCase(), parameters: new Map() });
    else challenges.at(-1)?.parameters.set(word.toLowerCase(), value);
  }
  const [first] = challenges;
  return (
    challenges.find(({ scheme }) => scheme === "bearer") ??
    challenges.find(({ scheme }) => scheme === "basic") ??
    first
  );
}
