/** A parser for resolv.conf(5). */

/** Returns the `nameserver` addresses in file order. */
export function nameserversOf(text: string): readonly string[] {
  return fieldsOf(text).flatMap(([keyword, address]) =>
    keyword === "nameserver" && address !== undefined ? [address] : [],
  );
}

/** Returns the search domains. The last `search` or `domain` line takes precedence. */
export function domainsOf(text: string): readonly string[] {
  const [, ...domains] = fieldsOf(text).findLast(([word]) => word === "search" || word === "domain") ?? [];
  return domains;
}

function fieldsOf(text: string): readonly (readonly string[])[] {
  return text.split("\n").map((line) => line.trim().split(/\s+/));
}
