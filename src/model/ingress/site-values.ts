/**
 * Parsers for the fields of an ingress host. The values end up in the proxy's configuration, maps and
 * commands, so each parser allows only a small set of characters.
 */
import { parseIpv4 } from "../network/ipv4-range.ts";
import { ok, refused, type Outcome } from "../outcome.ts";
import type { Json } from "../deployment/programs.ts";
import { withheld } from "../permissions/redaction.ts";
import { withoutHashes } from "../permissions/password-hash.ts";

/** Cores import this file, and are compiled without the types of a runtime. The function is pure. */
declare const URL: { parse(text: string): { readonly hostname: string } | null };

export interface SitePath {
  /** `/`, or `/api`: letters, digits and `-._~@` between slashes. */
  readonly path: string;
  /**
   * A request matches if its path, with `pathEnd` appended, starts with this prefix. The longest prefix wins.
   * `/api` has the prefix `/api/` and matches whole segments. `/api*` has the prefix `/api` and also matches
   * `/api.php`. The prefix of an exact path ends in `pathEnd`.
   */
  readonly prefix: string;
}

/** No request's path contains a question mark. */
export const pathEnd = "/?";

export interface CertificateReference {
  /** A document in the deployment's namespace. */
  readonly document: string;
  /** Identifies the content, so that only a change of the deployment changes its certificate. */
  readonly digest: string;
}

export interface Cors {
  /** `*`, `null`, or lower-case origins whose host may begin with `*.`. */
  readonly origins: readonly string[];
  /** The response headers other than Access-Control-Allow-Origin. */
  readonly headers: readonly Header[];
}

export interface Header {
  /** Letters, digits, `-` and `_`. */
  readonly name: string;
  /** Printable ASCII, including spaces and quotes, but no backslash. */
  readonly value: string;
}

export interface User {
  /** Letters, digits and `._@+-`. */
  readonly name: string;
  /** A crypt(3) hash: letters, digits and `$./=`. */
  readonly hash: string;
}

export interface RateLimit {
  readonly requests: number;
  /** A whole number of seconds. */
  readonly periodMs: number;
}

/** Forward authentication: a deployment, the verifier, decides whether each request is admitted. */
export interface Auth {
  /** The verifier: `NAME` in the site's namespace, or `NAMESPACE/NAME`. */
  readonly service: string;
  readonly port: number;
  /** The path and query of the subrequest. */
  readonly path: string;
  /** The identity headers, which are copied from the verifier's response to the request. */
  readonly headers: readonly string[];
  /** The URL or path to which the verifier's 401 redirects. */
  readonly signIn?: string;
}

type Read<Value> = Outcome<Value, string>;
type JsonMap = { readonly [key: string]: Json };

export const isList = (value: Json): value is readonly Json[] => Array.isArray(value);
export const isMap = (value: Json): value is JsonMap =>
  typeof value === "object" && value !== null && !isList(value);

/** Quotes a value for an error message, without password hashes or control characters. */
export function shown(value: Json): string {
  if (typeof value === "object") return value === null ? "nothing" : isList(value) ? "a list" : "a map";
  const text = withoutHashes(String(value), "...");
  return JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}...` : text).replace(/\p{C}/gu, "?");
}

/**
 * Expands the short form `shop.example.org/api`. A URL with a scheme is not split, so that the error can
 * quote it.
 */
export function itemOfText(text: string): Readonly<Record<string, string>> {
  const slash = text.includes("://") ? -1 : text.indexOf("/");
  if (slash < 0) return { host: text };
  const [host, path] = [text.slice(0, slash), text.slice(slash)];
  return path === "/" ? { host } : { host, path };
}

/**
 * Builds the parser of a scalar field. Errors from `parse` are phrases without a subject. Numbers and
 * booleans are accepted besides strings, because the manifest parser converts text such as `80` or `true` to
 * those types.
 */
function scalar<Value>(what: string, parse: (text: string) => Read<Value> | undefined) {
  return (given: Json): Read<Value> => {
    const value = typeof given === "object" ? undefined : parse(String(given).trim());
    if (value === undefined) return refused(`expected ${what}, found ${shown(given)}`);
    return value.ok ? value : refused(`${shown(given)} ${value.error}`);
  };
}

function all<Value>(values: readonly Read<Value>[], max: number): Read<readonly Value[]> {
  if (values.length > max) return refused(`has ${values.length} items; the limit is ${max}`);
  const fault = values.find((value) => !value.ok);
  return fault ?? ok(values.flatMap((value) => (value.ok ? [value.value] : [])));
}

/** The host of the default site, which serves the plain HTTP requests that match no other host. */
export const anyHost = "*";

/** Normalizes a host name. Accepts any case, a trailing dot, and internationalized names. */
export function parseHost(text: string): Read<string> {
  if (text.includes("://")) return refused("is a URL: omit the scheme, and write only the host name");
  if (/^[^:]+:\d+$/.test(text))
    return refused(
      "has a port: clients connect to 80 and 443; set the replica's port in the field port, as in {host: NAME, port: 8080}",
    );
  if (text.includes("/"))
    return refused("has a path: write the path separately, as in {host: NAME, path: /api}");
  const wild = text.startsWith("*.") ? "*." : "";
  const rest = text.slice(wild.length);
  if (rest.includes("*")) return refused("has a * that is not its whole first label, as in *.example.org");
  const noName = refused("is not a host name: use letters, digits and hyphens, with dots between labels");
  if (text.length > 1024 || !/^(?:[\w.-]|[^\p{ASCII}\s])+$/u.test(rest)) return noName;
  const name = URL.parse(`http://${rest}`)?.hostname.replace(/\.$/, "") ?? "";
  if (parseIpv4(name) !== undefined) return refused("is an IP address: the ingress routes by host name");
  const labels = name.split(".");
  if (!labels.every((label) => /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/.test(label))) return noName;
  return wild.length + name.length > 253 ? refused("is longer than 253 characters") : ok(wild + name);
}

function parsePath(text: string): Read<SitePath> {
  const isPartial = /[^/]\*$/.test(text);
  const path = text.replace(/\*$/, "").replace(/\/$/, "");
  if (!text.startsWith("/")) return refused("does not begin with /");
  if (path.length > 256) return refused("is longer than 256 characters");
  if (!/^(?:\/[\w.~@-]+)*$/.test(path) || /\/\.\.?(?:\/|$)/.test(path))
    return refused(
      "is not a valid path: use letters, digits and -._~@ between single slashes, and * only at the end",
    );
  return ok({ path: path || "/", prefix: isPartial ? path : `${path}/` });
}

function parsePort(text: string): Read<number> | undefined {
  return /^[1-9]\d{0,4}$/.test(text) && Number(text) <= 65_535 ? ok(Number(text)) : undefined;
}

const flag = scalar("true or false", (text) =>
  /^(?:true|false)$/i.test(text) ? ok(text.toLowerCase() === "true") : undefined,
);

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const durationMsMax = 86_400_000;

function parseDuration(text: string): Read<number> | undefined {
  if (!/^(?:\d{1,9}(?:ms|[smhd])){1,4}$/.test(text)) return undefined;
  const parts = [...text.matchAll(/(\d+)(ms|[smhd])/g)];
  const durationMs = parts.reduce(
    (sum, [, count, unit = ""]) => sum + Number(count) * (unitMs[unit] ?? 0),
    0,
  );
  return durationMs >= 1000 && durationMs <= durationMsMax
    ? ok(durationMs)
    : refused("is not between 1s and 24h");
}

function parseBytes(text: string): Read<number> | undefined {
  const [, count, unit = "", binary] = /^(\d{1,13}(?:\.\d{1,3})?) ?(?:([kKMGT])(i)?)?B?$/.exec(text) ?? [];
  if (count === undefined) return undefined;
  const power = unit === "" ? 0 : "KMGT".indexOf(unit.toUpperCase()) + 1;
  const bytes = Math.floor(Number(count) * (binary === undefined ? 1000 : 1024) ** power);
  return bytes >= 1 && bytes <= 2 ** 40
    ? ok(bytes)
    : refused("is not between 1 byte and 1Ti; omit the field for no limit");
}

function parseRate(text: string): Read<RateLimit> | undefined {
  const [, requests, period = ""] = /^([1-9]\d{0,6}) ?\/ ?(\w+)$/.exec(text) ?? [];
  const duration =
    requests === undefined ? undefined : parseDuration(/^\d/.test(period) ? period : `1${period}`);
  if (duration === undefined) return undefined;
  return duration.ok && duration.value % 1000 === 0
    ? ok({ requests: Number(requests), periodMs: duration.value })
    : refused("has a period that is not whole seconds between 1s and 24h");
}

function parseTarget(text: string): Read<string> | undefined {
  const [, scheme = "https", name = "", number, rest = "/"] =
    /^(?:(https?):\/\/)?([^/:*]+)(?::(\d+))?(\/[^*]*)?$/i.exec(text) ?? [];
  const [host, path] = [parseHost(name), parsePath(rest)];
  if (!host.ok || !path.ok || (number !== undefined && parsePort(number) === undefined)) return undefined;
  return ok(
    `${scheme.toLowerCase()}://${host.value}${number === undefined ? "" : `:${number}`}${path.value.path.replace(/\/$/, "")}`,
  );
}

const network = scalar("an address or a network such as 192.0.2.0/24", (text): Read<string> | undefined => {
  const [, address = "", bits] = /^([\da-f.:]{2,45})(?:\/(0|[1-9]\d{0,2}))?$/i.exec(text) ?? [];
  const isSix = address.includes(":");
  // Reject leading zeros, which some parsers read as octal.
  const isFour = parseIpv4(address) !== undefined && !/(?:^|\.)0\d/.test(address);
  const written = isSix
    ? URL.parse(`http://[${address}]`)?.hostname.slice(1, -1)
    : isFour
      ? address
      : undefined;
  if (written === undefined || Number(bits ?? 0) > (isSix ? 128 : 32)) return undefined;
  return ok(bits === undefined ? written : `${written}/${bits}`);
});

/**
 * Collects the values of an allow list. Rejects an empty list, which would allow everybody although its
 * author may have meant nobody.
 */
function guards<Value>(values: readonly Read<Value>[]): Read<readonly Value[]> {
  return values.length === 0 ? refused("is empty: omit the field to allow all clients") : all(values, 64);
}

/** Headers that frame an HTTP message. A wrong value would allow request smuggling. */
const framing = /^(?:content-length|transfer-encoding|connection|upgrade|te|trailer|keep-alive)$/i;

const headerName = /^[A-Za-z][\w-]{0,63}$/;

function headers(given: Json): Read<readonly Header[]> {
  if (!isMap(given)) return refused(`expected a map such as {X-Frame-Options: DENY}, found ${shown(given)}`);
  const names = Object.keys(given).map((name) => name.toLowerCase());
  const read = Object.entries(given).map(([name, value], index): Read<Header> => {
    if (!headerName.test(name)) return refused(`${shown(name)} is not a valid header name`);
    if (framing.test(name)) return refused(`the header ${name} controls the connection, and cannot be set`);
    if (names.indexOf(name.toLowerCase()) < index)
      return refused(`the header ${name} is set a second time; header names are case-insensitive`);
    const text = typeof value === "object" ? undefined : String(value).trim();
    return text !== undefined && /^[ -[\]-~]{0,2048}$/.test(text)
      ? ok({ name, value: text })
      : refused(
          `the value of the header ${name} must be one line of at most 2048 ASCII characters, without a backslash; "" removes the header`,
        );
  });
  return all(read, 32);
}

/**
 * Limits on the cost of a password hash. The proxy verifies the password on every request, and is blocked
 * during the verification.
 */
const bcryptCostMax = 10;
const shaRoundsMax = 50_000;

function hashFault(hash: string): string | undefined {
  // A redacted hash counts as a restriction. The agent stores no spec that has one.
  if (hash.startsWith(withheld)) return undefined;
  const [, cost] = /^\$2[aby]\$(0[4-9]|[1-3]\d)\$[./A-Za-z\d]{53}$/.exec(hash) ?? [];
  const [sha, kind, rounds = "5000", sum = ""] =
    /^\$([56])\$(?:rounds=([1-9]\d{3,8})\$)?[./A-Za-z\d]{1,16}\$([./A-Za-z\d]+)$/.exec(hash) ?? [];
  if (Number(cost) > bcryptCostMax || Number(rounds) > shaRoundsMax)
    return `has a hash that takes too long to check on each request: use at most cost ${bcryptCostMax}, or ${shaRoundsMax} rounds`;
  if (cost !== undefined || (sha !== undefined && sum.length === (kind === "5" ? 43 : 86))) return undefined;
  if (/^\$1\$[./A-Za-z\d]{1,8}\$[./A-Za-z\d]{22}$/.test(hash)) return undefined;
  return /^(?:\$apr1\$|\{SHA\})/.test(hash)
    ? "has an Apache-specific hash (apr1 or SHA), which the ingress cannot check"
    : "has no complete bcrypt or SHA-crypt hash; in a Compose file, write each $ as $$";
}

export const userPattern = /^\w[\w.@+-]{0,63}$/;

/** Parses htpasswd lines. Errors never quote a line, because it may contain a password. */
function users(given: Json): Read<readonly User[]> {
  const lines = (isList(given) ? given : [given]).map((line) =>
    typeof line === "string" ? line.trim() : "",
  );
  const names = lines.map((line) => /^([^:]*):/.exec(line)?.[1]);
  const read = lines.map((line, index): Read<User> => {
    const name = names[index];
    if (name === undefined || !userPattern.test(name))
      return refused(`expected a list of lines NAME:HASH, with letters, digits and ._@+- in the name`);
    if (names.indexOf(name) < index) return refused(`the user ${name} is listed more than once`);
    const hash = line.slice(name.length + 1);
    const fault = hashFault(hash);
    return fault === undefined ? ok({ name, hash }) : refused(`${name} ${fault}`);
  });
  return guards(read);
}

const originPattern = /^(?:\*|null|[a-z][a-z\d-]{0,31}:\/\/(?:\*\.)?[\w.-]{1,253}(?::\d{1,5})?)$/i;

const matching = (what: string, pattern: RegExp) =>
  scalar(what, (text) => (pattern.test(text) ? ok(text) : undefined));

function joined(parse: (given: Json) => Read<string>, separator: string) {
  return (given: Json): Read<string> => {
    const items = all((isList(given) ? given : [given]).map(parse), 128);
    return items.ok ? ok(items.value.join(separator)) : items;
  };
}

const token = matching("a name such as PUT or Content-Type", /^(?:\*|[\w.-]{1,64})$/);

/** Each field of `cors`, with its header, parser and default. */
const corsFields = {
  origins: [
    "Allow-Origin",
    joined(matching("* or an origin such as https://example.org", originPattern), ","),
    "*",
  ],
  methods: ["Allow-Methods", joined(token, ", "), "GET, PUT, POST, DELETE, PATCH, OPTIONS"],
  headers: [
    "Allow-Headers",
    joined(token, ","),
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization",
  ],
  expose: ["Expose-Headers", joined(token, ","), undefined],
  credentials: ["Allow-Credentials", flag, false],
  maxAge: ["Max-Age", matching("a whole number of seconds", /^(?:-1|\d{1,10})$/), "1728000"],
} as const;

function cors(given: Json): Read<Cors> {
  if (!isMap(given) || Object.keys(given).some((key) => !Object.hasOwn(corsFields, key)))
    return refused(`expected a map with the fields ${Object.keys(corsFields).join(", ")}`);
  const read: Header[] = [];
  for (const [key, [name, parse, absent]] of Object.entries(corsFields)) {
    const value = given[key] === undefined ? ok(absent) : parse(given[key]);
    if (!value.ok) return refused(`${key}: ${value.error}`);
    if (value.value !== undefined)
      read.push({ name: `Access-Control-${name}`, value: `${value.value || ""}` });
  }
  const [origins, ...others] = read;
  return origins?.value
    ? ok({ origins: origins.value.toLowerCase().split(","), headers: others })
    : refused("origins is empty: omit cors to allow no other origin");
}

const label = "[a-z\\d](?:[a-z\\d-]{0,61}[a-z\\d])?";
const pathAndQuery = "/(?!/)(?:[\\w.~@+*:/=&,?-]|%[\\dA-Fa-f]{2}){0,512}";
const signInPattern = new RegExp(
  `^(?!$)(?:https?://[A-Za-z\\d.-]{1,253}(?::\\d{1,5})?)?(?:${pathAndQuery})?$`,
);
const port = scalar("a port, 1 to 65535", parsePort);

const identityHeader = scalar("a header name such as Remote-User", (text): Read<string> | undefined => {
  if (!headerName.test(text)) return undefined;
  const name = text.replaceAll("_", "-");
  return framing.test(name) || name.toLowerCase() === "host"
    ? refused("controls the connection, and cannot be set")
    : ok(text);
});

const authFields = {
  service: matching(
    "a deployment such as proxy or sso/proxy, not a URL",
    new RegExp(`^(?:${label}/)?${label}$`),
  ),
  port,
  path: matching("a path such as /oauth2/auth", new RegExp(`^${pathAndQuery}$`)),
  headers: (given: Json) => all((isList(given) ? given : [given]).map(identityHeader), 32),
  signIn: scalar("a URL or a path such as https://sso.example.org/oauth2/start", (text) => {
    if (/[?&]rd=/.test(text)) return refused("has the parameter rd: remove it, because the ingress adds it");
    return signInPattern.test(text) ? ok(text) : undefined;
  }),
};

function auth(given: Json): Read<Auth> {
  if (!isMap(given) || Object.keys(given).some((key) => !Object.hasOwn(authFields, key)))
    return refused(`expected a map with the fields ${Object.keys(authFields).join(", ")}`);
  const inField = <Value>(key: string, parse: (given: Json) => Read<Value>, absent: Json = null) => {
    const value = parse(given[key] ?? absent);
    return value.ok ? value : refused(`${key}: ${value.error}`);
  };
  const service = inField("service", authFields.service);
  if (!service.ok) return service;
  const number = inField("port", authFields.port);
  if (!number.ok) return number;
  const path = inField("path", authFields.path, "/");
  if (!path.ok) return path;
  const names = inField("headers", authFields.headers, []);
  if (!names.ok) return names;
  const read = { service: service.value, port: number.value, path: path.value, headers: names.value };
  if (given["signIn"] === undefined) return ok(read);
  const signIn = inField("signIn", authFields.signIn);
  return signIn.ok ? ok({ ...read, signIn: signIn.value }) : signIn;
}

const protocols = ["http", "h2c", "https", "tls"] as const;
const proxyVersions = new Map<string, "v1" | "v2" | undefined>([
  ["v1", "v1"],
  ["v2", "v2"],
  ["true", "v2"],
  ["false", undefined],
]);

/** The parser for each field of an item. */
function backends(given: Json): Read<Readonly<Record<string, number>>> {
  const entries = isMap(given) ? Object.entries(given) : [];
  const isWeight = (one: Json): boolean => typeof one !== "object" && /^(\d{1,6}|1000000)$/.test(String(one));
  return entries.length > 0 && entries.every(([, weight]) => isWeight(weight))
    ? ok(Object.fromEntries(entries.map(([name, weight]) => [name, Number(weight)])))
    : refused("expected a map of names to whole numbers from 0 to 1000000, such as {stable: 90}");
}

export const siteValues = {
  host: scalar("a name such as shop.example.org", (text) => (text === anyHost ? ok(text) : parseHost(text))),
  path: scalar("a path such as /api", parsePath),
  port,
  backends,
  exact: flag,
  errorPercent: scalar("a whole number from 0 to 100", (text) =>
    /^(\d\d?|100)$/.test(text) ? ok(Number(text)) : undefined,
  ),
  cors,
  certificate: scalar("DOCUMENT@DIGEST, with 32 hexadecimal digits", (text) => {
    const [, document, digest] = /^([A-Za-z\d][\w.-]{0,319})@([\da-f]{32})$/.exec(text) ?? [];
    return document && digest ? ok<CertificateReference>({ document, digest }) : undefined;
  }),
  stripPath: flag,
  protocol: scalar("http, h2c (for gRPC), https or tls", (text) => {
    const known = protocols.find((one) => one === text);
    return known && ok(known);
  }),
  sticky: flag,
  maxBody: scalar("a size such as 10Mi", parseBytes),
  timeout: scalar("a duration such as 60s or 5m", parseDuration),
  headers,
  requestHeaders: headers,
  redirect: (given: Json) => {
    const value = flag(given);
    return value.ok
      ? value
      : refused(`${value.error}; use redirectTo to redirect clients to another address`);
  },
  redirectTo: scalar("an address such as example.org or https://example.org/shop", parseTarget),
  users,
  auth,
  addresses: (given: Json) => guards((isList(given) ? given : [given]).map(network)),
  rateLimit: scalar("a rate such as 100/s or 600/5m", parseRate),
  listen: scalar("a port, 1 to 65535", (text) =>
    text === "80" ? refused("is reserved for plain HTTP: choose another port") : parsePort(text),
  ),
  proxyProtocol: scalar("v1, v2, true or false", (text) =>
    proxyVersions.has(text.toLowerCase()) ? ok(proxyVersions.get(text.toLowerCase())) : undefined,
  ),
};
