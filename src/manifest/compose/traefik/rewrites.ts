/** The middlewares `redirectregex` and `replacepathregex`. The ingress has no regular expressions, so most of them cannot be converted. */

/**
 * Matches a scheme, a host and one group for the rest. For such a pattern, two sample URLs determine the
 * whole redirect.
 */
const simpleRegex =
  /^\^?(?:https?\??|\((?:\?:)?https?\??\)):\\?\/\\?\/(?:[\w.-]|\\[.-]|\((?:\?:)?www\\?\.\)\??){0,253}(?:\\?\/)?\(\.[*+]\)\$?$/;

/**
 * Returns the target if all URLs of `host` go to the same path elsewhere, and `{}` if the redirect leaves the host alone.
 * Returns undefined for any other redirect.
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
 * Returns whether a rewrite may hide a path, as one from `/admin.*` to `/` does. It hides none if it concerns only the root or
 * `/.well-known`, appends a slash, or carries the end of the path over to its target.
 */
export function mayHidePath(regex: string, replacement: string): boolean {
  const plain = regex.replaceAll(/\\([/.-])/g, "$1").replaceAll("[^/]", "_");
  const path = plain.replace(/^.*?:\/\/[^/]*/, "").replace(/^\^/, "");
  // Like `addprefix`, this confines all requests to a part of the service.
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
