/**
 * Generates the configuration for HAProxy 2.6 and later.
 *
 * User input needs no escaping, because site-values.ts restricts its characters. The exception is header
 * values, which are quoted here.
 */
import { httpsPort } from "../../../model/ingress/site.ts";
import type { Header, RedirectSite, Site, WebSite } from "../../../model/ingress/site.ts";
import { pathEnd, type Cors } from "../../../model/ingress/site-values.ts";
import type { Listening } from "../listening.ts";
import { connectionLogRules, requestLogRules } from "./access-log.ts";
import { bufferOptions, bufferSettings } from "./buffers.ts";
import { errorPageSettings, pageOrText } from "./error-pages.ts";
import { clientRules, forwardingRules, isHttps, toHttps } from "./forwarding.ts";
import { forwardAuthFile } from "./forward-auth-script.ts";
import { verifyFrontend } from "./forward-auth.ts";
import { latencyRules, samplingRule } from "./latency.ts";
import { noResponseFile, noResponseRules } from "./no-response.ts";
import { guesses, guessesRules, passwordRules } from "./passwords.ts";
import { keywordSetting, poolRules } from "./pools.ts";
import { checkSettings, connectingOptions } from "./servers.ts";
import type { ProxySettings } from "./settings.ts";
import { aclOf, respondWith, section, when } from "./syntax.ts";
import { bodyLimitRules, filterFile, luaSettings } from "./body-limit.ts";

/** Files in the directory that the proxy and the controller share. */
export const fileNames = {
  configuration: "haproxy.cfg",
  map: "routes.map",
  certificates: "certificates.list",
  master: "master.sock",
} as const;

/** Backends that every configuration has. */
export const fixedBackends = {
  unknown: "unknown",
  closed: "closed",
  successor: "successor",
  passed: "passed",
  ending: "ending",
  refusing: "refusing",
} as const;

/**
 * The routing map key that is set in an old HAProxy worker process once a newer worker is listening. An old
 * worker with this key forwards its requests to the new worker.
 */
export const replacedKey = "!replaced";

export const spares = Array.from({ length: 32 }, (_, index) => `spare-${index}`);

/**
 * Returns the bootstrap configuration. HAProxy starts with this file plus the shared directory, which may
 * still be empty. Until the controller has written all files and triggered a reload, HAProxy listens on no
 * port and fails its readiness probe. The stats socket exists only because HAProxy does not start without a
 * socket.
 */
export function bootstrapConfigOf(directory: string): string {
  return section("global", [
    `stats socket ${directory}/worker.sock mode 600 level user`,
    "fd-hard-limit 200000",
    // Old workers keep running to serve their WebSockets.
    "hard-stop-after 24h",
    "mworker-max-reloads 100",
    "ssl-default-bind-options ssl-min-ver TLSv1.2",
  ]);
}

export function argumentsOf(directory: string, startFile: string): readonly string[] {
  return ["-W", "-db", "-S", `${directory}/${fileNames.master},mode,600`, "-f", startFile, "-f", directory];
}

export const plainRules: readonly string[] = [toHttps, samplingRule, ...noResponseRules];

/**
 * Backend settings for TCP mode. They override the options in the `defaults` section that require HTTP mode.
 */
const tcpBackend = ["mode tcp", "retry-on conn-failure"];

export interface BaseConfigOptions {
  readonly directory: string;
  readonly listening: Listening;
  readonly settings: ProxySettings;
  /**
   * Whether any host uses TLS passthrough on the HTTPS port. If so, a TCP frontend listens on that port, and
   * forwards the other hosts' connections to the HTTP frontend through a Unix socket.
   */
  readonly passesHttps: boolean;
  /** The longest timeout of any site. HAProxy cannot set the client timeout per backend. */
  readonly clientTimeoutMs: number;
  /** The maximum number of header bytes that any site adds to a message. */
  readonly addedBytes: number;
  /** Whether any site has `auth`. */
  readonly hasAuth: boolean;
}

function settingsSections({
  directory,
  settings: { pages },
  clientTimeoutMs,
  addedBytes,
  hasAuth,
}: BaseConfigOptions): readonly string[] {
  return [
    section("global", [
      ...keywordSetting,
      ...checkSettings,
      ...bufferSettings(addedBytes, hasAuth),
      ...luaSettings(directory, [filterFile, noResponseFile, ...when(hasAuth, forwardAuthFile)]),
    ]),
    section("defaults", [
      "mode http",
      "balance leastconn",
      `timeout client ${clientTimeoutMs}`,
      "timeout server 60s",
      "timeout tunnel 1h",
      "timeout client-fin 30s",
      "timeout http-request 10s",
      "timeout http-keep-alive 60s",
      ...connectingOptions,
      ...bufferOptions,
      ...errorPageSettings(directory, pages),
      // Closes the connection to the replica when the client disconnects, even before the response has begun.
      "option abortonclose",
      // Without this option, each reload resets the keep-alive connections.
      "option idle-close-on-response",
    ]),
  ];
}

export function baseConfigOf(options: BaseConfigOptions): string {
  const { directory, listening, passesHttps, hasAuth } = options;
  const { accessLog, pages } = options.settings;
  const { http, https, further, balancers } = listening;
  const lookUp = `map_beg(${directory}/${fileNames.map})`;
  // Bind each address family separately. With a dual-stack bind, IPv4 clients would appear as
  // ::ffff:192.0.2.7.
  const binds = (port: number, options = "") => [
    `bind 0.0.0.0:${port} ${options}`,
    `bind :::${port} v6only ${options}`,
  ];
  const ssl = `ssl crt-list ${directory}/${fileNames.certificates} alpn h2,http/1.1`;
  const [inner, innerPlain] = [`unix@${directory}/https.sock`, `unix@${directory}/http.sock`];
  const fromBalancers =
    balancers.length === 0
      ? []
      : [...aclOf("balancer", balancers), "tcp-request connection expect-proxy layer4 if balancer"];
  const passthroughFrontend = (port: number, listen: number, otherwise: string) =>
    section(`frontend tls-${port}`, [
      "mode tcp",
      ...binds(port),
      "timeout client 24h",
      ...fromBalancers,
      "tcp-request inspect-delay 10s",
      "tcp-request content reject unless { req.ssl_hello_type 1 }",
      "tcp-request content set-var(sess.name) req.ssl_sni,lower if { req.ssl_sni -m reg ^[A-Za-z0-9.-]+$ }",
      `tcp-request content set-var(sess.to) str(:${listen}:),concat(,sess.name,/),${lookUp}`,
      `tcp-request content set-var(sess.name) var(sess.name),regsub(^[^.]+,*)`,
      `tcp-request content set-var(sess.to) str(:${listen}:),concat(,sess.name,/),${lookUp} unless { var(sess.to) -m found }`,
      ...connectionLogRules(accessLog, fixedBackends.ending),
      "use_backend %[var(sess.to)] if { var(sess.to) -m found }",
      `default_backend ${otherwise}`,
    ]);
  return [
    ...settingsSections(options),
    section("frontend web", [
      ...binds(http),
      ...(passesHttps ? [] : binds(https, ssl)),
      `bind ${inner} mode 600 accept-proxy ${ssl}`,
      `bind ${innerPlain} mode 600 accept-proxy`,
      // Without this option, the kernel holds each small chunk of a streamed body for 200 ms.
      "option http-no-delay",
      ...fromBalancers,
      ...requestLogRules(accessLog, hasAuth),
      ...clientRules(listening),
      ...routingRules(lookUp),
      ...challengeRules(lookUp),
      ...forwardingRules(listening),
      ...poolRules,
      ...latencyRules(directory),
      `use_backend ${fixedBackends.successor} if { stopping } { str(${replacedKey}),${lookUp} -m found }`,
      ...when(
        passesHttps,
        `use_backend ${fixedBackends.passed} if { ssl_fc } ${isFlagged("passed", lookUp)}`,
      ),
      "use_backend %[var(txn.to),field(1,+)]",
      `default_backend ${fixedBackends.unknown}`,
    ]),
    ...when(hasAuth, verifyFrontend(directory, lookUp)),
    ...(passesHttps ? [passthroughFrontend(https, httpsPort, fixedBackends.ending)] : []),
    ...further.map((port) => passthroughFrontend(port, port, fixedBackends.refusing)),
    section(`backend ${fixedBackends.unknown}`, [
      pageOrText(directory, pages, 404, "no site has this host and path"),
    ]),
    section(`backend ${fixedBackends.closed}`, [pageOrText(directory, pages, 503, "this site is closed")]),
    // After a reload, the old worker process still gets one more request on each keep-alive connection. The
    // old worker's server list can no longer be updated, so this backend forwards those requests to the new
    // worker.
    section(`backend ${fixedBackends.successor}`, [
      // Do not log the request here, because the new worker logs it.
      "http-request set-log-level silent",
      "timeout server 24h",
      "timeout tunnel 24h",
      `use-server http unless ${isHttps}`,
      `server http ${innerPlain} send-proxy-v2 weight 0`,
      `server https ${inner} send-proxy-v2 ssl verify none alpn h2,http/1.1`,
    ]),
    // A browser may reuse a terminated TLS connection for any name in the certificate, including a TLS
    // passthrough host. Status 421 makes the browser open a new connection for that host.
    section(`backend ${fixedBackends.passed}`, [
      toHttps,
      respondWith(421, "this host requires a separate connection"),
    ]),
    section(`backend ${fixedBackends.ending}`, [
      ...tcpBackend,
      "timeout tunnel 24h",
      `server web ${inner} send-proxy-v2`,
    ]),
    section(`backend ${fixedBackends.refusing}`, [...tcpBackend, "tcp-request content reject"]),
    section(`backend ${guesses}`, guessesRules),
    ...spares.map((name) => section(`backend ${name}`, plainRules)),
  ].join("");
}

/**
 * Per-host flags in the map:
 * - `passed`: TLS is passed through, so the host's sites serve only plain HTTP.
 * - `forward`: the host's ACME challenges are forwarded to its backend.
 */
type HostFlag = "passed" | "forward";

/** Returns the key of the map entry that sets a flag for a host. */
export const flagKey = (flag: HostFlag, host: string): string => `!${flag}:${host}/`;

const isFlagged = (flag: HostFlag, lookUp: string): string =>
  `{ str(!${flag}:),concat(,txn.host,/),${lookUp} -m found }`;

/**
 * Returns the rules that respond to HTTP-01 challenges. The response is computed from the token, so any node
 * can respond for any order. The rules also apply to HTTPS, because a CDN may redirect the CA's request.
 */
function challengeRules(lookUp: string): readonly string[] {
  const thumbprint = `str(!thumbprint),${lookUp}`;
  const isChallenge = `{ path_beg /.well-known/acme-challenge/ } { path_reg ^/[^/]+/[^/]+/[A-Za-z0-9_-]+$ } !{ ${thumbprint} -m len 1 } !${isFlagged("forward", lookUp)}`;
  return [
    `http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].%[${thumbprint}]" if ${isChallenge}`,
  ];
}

/**
 * Returns the rules that select a backend by host and path. A map entry is `BACKEND` or `BACKEND+MARK`, where
 * MARK identifies the matched path prefix if any path of the host has access rules.
 *
 * The replica receives the path unchanged, and may interpret `//admin` or `/%61dmin` as `/admin`, which would
 * bypass the access rules of `/admin`. So on a host with path routes, the path is also normalized as the most
 * lenient server would, and looked up again. The request is rejected if that yields a different MARK, or if
 * the path has dot segments.
 */
function routingRules(lookUp: string): readonly string[] {
  const find = `http-request set-var(txn.to) var(txn.host),concat(,txn.path,${pathEnd}),${lookUp}`;
  const lenient = [
    'regsub("%(25)+([0-9a-f]{2})","%\\2",gi)',
    "url_dec",
    "lower",
    'regsub("\\x5c","/",g)',
    'regsub(";[^/]*","",g)',
    'regsub("//+","/",g)',
  ];
  return [
    // A Host header that contains a slash could select the entry of another path.
    `${respondWith(400, "the Host header is not a valid host name")} unless { req.fhdr(host) -m reg '^([\\w.-]+|\\[[\\w:.]+\\])(:\\d*)?$' }`,
    "http-request set-var(txn.host) req.fhdr(host),field(1,:),lower,rtrim(.)",
    "http-request set-var(txn.path) path",
    find,
    "acl routed var(txn.to) -m found",
    "http-request set-var(txn.host) var(txn.host),regsub(^[^.]+[.],*.) unless routed",
    `${find} unless routed`,
    // The default site replaces `txn.host` only if it exists, so that unknown hosts keep their flags.
    `http-request set-var(txn.host) str(*) if !routed !{ ssl_fc } { str(*/),${lookUp} -m found }`,
    `${find} unless routed`,
    // The variable saves a search of the string in each rule below.
    "http-request set-var(txn.marked) bool(true) if { var(txn.to) -m sub + }",
    "acl marked var(txn.marked) -m found",
    `http-request set-var(txn.lenient) 'path,${lenient.join(",")}' if marked`,
    `http-request set-var(txn.mark) 'str(~),concat(,txn.host,),concat(,txn.lenient,),regsub("[?#].*",""),concat(${pathEnd},,),${lookUp}' if marked`,
    "acl clear var(txn.to),field(2,+),strcmp(txn.mark) -m int eq 0",
    "acl decoded var(txn.lenient) -m beg /",
    "acl tricky var(txn.lenient) -m reg '/[.][.]?([/?#]|$)'",
    "acl tricky path -m reg %(25)*00",
    `${respondWith(400, "the request path is ambiguous")} unless !marked or clear decoded !tricky`,
  ];
}

/**
 * Returns the rules of a site's backend. `id` identifies the site on all nodes, and does not change with the
 * site's options. `authRules` are the rules of forward-auth.ts.
 */
export function backendRules(site: Site, id: string, authRules: readonly string[]): readonly string[] {
  switch (site.kind) {
    case "closed":
      return [];
    case "redirect":
      return [...accessRules(site), `http-request redirect location ${site.to}%[pathq] code 308`];
    case "web":
      return [
        ...accessRules(site),
        ...authRules,
        ...proxyingRules(site, id),
        samplingRule,
        ...noResponseRules,
      ];
    case "tls":
      return [
        ...tcpBackend,
        `timeout server ${site.timeoutMs}`,
        `timeout tunnel ${site.timeoutMs}`,
        ...aclOf("allowed", site.addresses),
        ...when(site.addresses.length > 0, "tcp-request content reject unless allowed"),
      ];
  }
}

/**
 * Returns a site's access rules and response headers. The rate limit precedes the password check, because
 * that check is expensive. The HTTPS redirect also precedes the check, so that no password is requested over
 * plain HTTP.
 */
function accessRules({
  addresses,
  redirect,
  rateLimit,
  users,
  headers,
  cors,
  host,
}: WebSite | RedirectSite): readonly string[] {
  return [
    ...(cors === undefined ? [] : corsRules(cors)),
    ...aclOf("allowed", addresses),
    ...when(addresses.length > 0, `${respondWith(403, "your address is not allowed")} unless allowed`),
    ...when(redirect, toHttps),
    ...(rateLimit === undefined
      ? []
      : [
          `stick-table type ipv6 size 100k expire ${2 * rateLimit.periodMs} store http_req_rate(${rateLimit.periodMs})`,
          // An IPv6 client usually has a whole /64, so each /64 counts as one client.
          "http-request track-sc0 src,ipmask(32,64)",
          `${respondWith(429, "too many requests")} hdr Retry-After ${rateLimit.periodMs / 1000} if { sc_http_req_rate(0) gt ${rateLimit.requests} }`,
        ]),
    // A browser sends no password with a preflight request.
    ...when(cors !== undefined, `http-request return status 204 if METH_OPTIONS ${hasAllowedOrigin}`),
    ...when(users.length > 0, ...passwordRules(host)),
    ...headers.map((header) => headerRule("http-after-response", header)),
  ];
}

const hasAllowedOrigin = "{ var(txn.origin) -m found }";

/**
 * Returns the rules that add CORS headers, also to the proxy's own errors. `*` is never replaced with the
 * request's origin, because every web page could then read responses with its visitor's cookies.
 */
function corsRules({ origins, headers }: Cors): readonly string[] {
  const patterns = origins.map((origin) => origin.replaceAll(".", "[.]").replace("*", "[a-z0-9-]{1,63}"));
  return [
    ...(origins.includes("*")
      ? ["http-request set-var(txn.origin) str(*)"]
      : [
          ...patterns.map((pattern) => `acl origin req.fhdr(origin,1) -i -m reg '^${pattern}$'`),
          "http-request set-var(txn.origin) req.fhdr(origin,1) if origin",
          "http-after-response add-header Vary Origin",
        ]),
    ...[
      "http-after-response set-header Access-Control-Allow-Origin %[var(txn.origin)]",
      ...headers.map((header) => headerRule("http-after-response", header)),
    ].map((rule) => `${rule} if ${hasAllowedOrigin}`),
  ];
}

function proxyingRules(site: WebSite, id: string): readonly string[] {
  const { path, errorPercent = 0, timeoutMs } = site;
  return [
    ...when(
      errorPercent > 0,
      `${respondWith(500, "this route has no backend")} if { rand(100) lt ${errorPercent} }`,
    ),
    ...when(timeoutMs !== 60_000, `timeout server ${timeoutMs}`),
    ...when(timeoutMs > 3_600_000, `timeout tunnel ${timeoutMs}`),
    ...when(
      site.sticky,
      `dynamic-cookie-key ${id}`,
      `cookie muster-${id.slice(0, 8)} insert indirect nocache httponly dynamic${site.redirect ? " secure" : ""}`,
    ),
    ...bodyLimitRules(site),
    ...when(
      site.stripPath,
      `http-request replace-path ^${path.replaceAll(".", "[.]")}/?(.*) /\\1`,
      `http-request set-header X-Forwarded-Prefix ${path}`,
    ),
    ...site.requestHeaders.map((header) => headerRule("http-request", header)),
  ];
}

/**
 * Returns the rule that sets or deletes a header. Inside single quotes only the quote needs escaping, plus
 * `%` for the log-format parser.
 */
function headerRule(side: string, { name, value }: Header): string {
  if (value === "") return `${side} del-header ${name}`;
  return `${side} set-header ${name} '${value.replaceAll("%", "%%").replaceAll("'", `'"'"'`)}'`;
}
