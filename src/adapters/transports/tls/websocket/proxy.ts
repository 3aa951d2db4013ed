/** Selection of an HTTP proxy from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. */
import { BlockList, isIP } from "node:net";
import { unescape } from "node:querystring";

export type Environment = Readonly<Record<string, string | undefined>>;

export interface HttpProxy {
  /** The variable that names the proxy. */
  readonly variable: string;
  /** The URL without its user name and password, which is safe to show. */
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Returns the proxy for `target`, if any. Throws if the variable is invalid, without showing its value. */
export function proxyFor(target: URL, environment: Environment): HttpProxy | undefined {
  const { variable, text } = read(environment, target.protocol === "wss:" ? "HTTPS_PROXY" : "HTTP_PROXY");
  const exceptions = read(environment, "NO_PROXY")
    .text.toLowerCase()
    .split(/[\s,]+/);
  if (text === "" || exceptions.some((entry) => matches(entry, target))) return undefined;
  const url = URL.parse(text.includes("://") ? text : `http://${text}`);
  // An unescaped `/`, `?` or `#` in the password would make the start of the password a port number.
  if (url === null || !/^https?:$/.test(url.protocol) || url.pathname + url.search + url.hash !== "/")
    throw new Error(
      `$${variable} is not a URL such as http://USER:PASSWORD@HOST:PORT; percent-encode special characters in the password, as in %23 for #`,
    );
  const credentials = Buffer.from(unescape(`${url.username}:${url.password}`)).toString("base64");
  const isAnonymous = url.username + url.password === "";
  return {
    variable,
    url: url.origin,
    headers: isAnonymous ? {} : { "Proxy-Authorization": `Basic ${credentials}` },
  };
}

/** Reads a variable. The lower-case name takes precedence, as in curl. */
function read(environment: Environment, name: string): { readonly variable: string; readonly text: string } {
  const variable = (environment[name.toLowerCase()] ?? "") === "" ? name : name.toLowerCase();
  return { variable, text: environment[variable]?.trim() ?? "" };
}

/** Matches an entry of `NO_PROXY`: `*`, a CIDR range, or a domain or IP address with an optional port. */
function matches(entry: string, target: URL): boolean {
  if (entry === "*") return true;
  const [, name = entry, port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (port !== undefined && port !== (target.port || (target.protocol === "wss:" ? "443" : "80")))
    return false;
  const host = target.hostname.replace(/[[\]]/g, "");
  const version = isIP(host);
  if (version === 0) return name !== "" && `.${host}`.endsWith(name.replace(/^\*?\.?/, "."));
  const [family, bitsMax] = version === 4 ? (["ipv4", 32] as const) : (["ipv6", 128] as const);
  const [network = "", bits = String(bitsMax)] = name.replace(/[[\]]/g, "").split("/");
  if (isIP(network) !== version || !/^\d+$/.test(bits) || Number(bits) > bitsMax) return false;
  const range = new BlockList();
  range.addSubnet(network, Number(bits), family);
  return range.check(host, family);
}
