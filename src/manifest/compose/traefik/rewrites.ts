/**
 * Converts Traefik's `redirectregex` and `replacepathregex` middlewares where possible. The ingress has no
 * regular expressions, so only simple redirects can be converted.
 */

/**
 * Matches a Traefik regex that consists of a scheme, a host and one capturing group for the rest of the URL.
 * Trying such a regex on two sample URLs shows what it does to every URL.
 */
const simpleRegex =
  /^\^?(?:https?\??|\((?:\?:)?https?\??\)):\\?\/\\?\/(?:[\w.-]|\\[.-]|\((?:\?:)?www\\?\.\)\??){0,253}(?:\\?\/)?\(\.[*+]\)\$?$/;

/**
 * Returns `redirectTo` if the middleware redirects every URL of `host` to the same path under another base
 * URL. Returns `{}` if it does not redirect this host, and undefined for any other redirect.
 */
export function redirectOf(
  host: string,
  regex: string,
  replacement: string,
): { readonly redirectTo?: string } | undefined {
  if (regex.length > 128 || !simpleRegex.test(regex) || host.startsWith("*")) return undefined;
  const target = (address: string): string | undefined => {
    const groups = new RegExp(regex).exec(address);
    return groups === null
      ? undefined
      : replacement.replace(
          /\$\{(\w+)\}|\$(\w+)/g,
          (_all, braced, bare) => groups[Number(braced ?? bare)] ?? "",
        );
  };
  const [top, deep] = [target(`https://${host}/`), target(`https://${host}/a/b?c`)];
  if ((top ?? deep ?? target(`http://${host}/a`)) === undefined) return {};
  if (top === undefined || !top.endsWith("/") || deep !== `${top}a/b?c`) return undefined;
  return top === `https://${host}/` ? {} : { redirectTo: top.slice(0, -1) };
}

/**
 * Returns whether a rewrite may serve to block a path, as one from `/admin.*` to `/` does. A rewrite blocks
 * nothing if it matches only the root or `/.well-known`, only appends a slash, or copies the rest of the path
 * into its target.
 */
export function mayHidePath(regex: string, replacement: string): boolean {
  const plain = regex.replaceAll(/\\([/.-])/g, "$1").replaceAll("[^/]", "_");
  const path = plain.replace(/^.*?:\/\/[^/]*/, "").replace(/^\^/, "");
  // A rewrite such as `/(.*)` to `/app/$1` restricts all requests to a part of the service, as `addprefix`
  // does.
  if (/^\/?\(\/?\.[*+]\)/.test(path) && replacement.startsWith("/")) return true;
  const isRoot = /^(?:\/\??)?\)?\$$/.test(path) && !/\.[*+]\)?\$$/.test(plain);
  const [, segment] = /(\/[\w.-]+)(?:\/\?)?\$$/.exec(path) ?? [];
  const appendsSlash = segment !== undefined && replacement.endsWith(`${segment}/`);
  const group = lastGroupOf(regex);
  const carriesEnd =
    group !== undefined && new RegExp(`\\$(?:\\{${group}\\}|${group}(?!\\w))`).test(replacement);
  return !(isRoot || appendsSlash || carriesEnd || /^\(?\/\(?\.well-known\//.test(path));
}

/** Returns the number of the capturing group with which the expression ends. */
function lastGroupOf(regex: string): number | undefined {
  const open: (number | undefined)[] = [];
  let count = 0;
  let last: number | undefined;
  for (const [token] of regex.replace(/\??\$?$/, "").matchAll(/\\.|\[[^\]]{0,256}\]|\(\?(?!P?<)|./g)) {
    if (token === "(") open.push((count += 1));
    if (token === "(?") open.push(undefined);
    last = token === ")" ? open.pop() : undefined;
  }
  return last;
}
