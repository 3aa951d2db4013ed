/**
 * Connection reuse between the proxy and replicas. A connection is reused except after two kinds of request:
 *
 * - A request with a body. A replica may respond before the body has ended. If an HTTP/2 client then ends its
 *   stream short of the Content-Length, HAProxy (2.6 to 3.4) treats the request as complete, and the next
 *   client's request becomes part of the body.
 * - A non-idempotent request, such as a POST. If a reused connection to a dead node fails, the request may or
 *   may not have arrived. A new connection fails before the request is sent, so the request can be retried on
 *   another replica.
 *
 * HAProxy has no rule for this, but it keeps connections in named pools. These requests use a separate pool,
 * which `Connection: close` keeps empty. HTTP/2 replicas do not get that header and do not need it, because
 * each request has its own stream.
 */
const isIdempotent = "{ method GET HEAD OPTIONS PUT DELETE }";

/** An HTTP/2 body with neither header is sent in chunks, and HAProxy reuses a connection only after the last chunk. */
const hasBody = "{ req.hdr(content-length) -m reg [1-9] } or { req.hdr(transfer-encoding) -m found }";

/** Frontend rules. `add-header` preserves a request's `Connection: upgrade`. */
export const poolRules: readonly string[] = [
  `http-request disable-l7-retry unless ${isIdempotent}`,
  `http-request set-var(txn.pool) str(once) if !${isIdempotent} or ${hasBody}`,
  "http-request add-header Connection close if { var(txn.pool) -m found }",
];

/**
 * Option for the `defaults` section that makes HAProxy obey `Connection: close` without sending it. After an
 * early response, a replica that saw the header would close with the body unread, and the resulting TCP reset
 * would discard that response.
 */
export const closeSilently = "option http-pretend-keepalive";

/**
 * The pool defaults of a server in the configuration file. Without them, a server that HAProxy 2.6 adds at
 * run time keeps no idle connections.
 */
export const idlePoolOptions = "pool-max-conn -1 pool-purge-delay 5s";

/** The keyword that names a pool depends on the version. Before 3.0 it is `sni`, even without TLS. */
const keyword = '"$POOL_KEYWORD"';
export const poolOptions = `${keyword} var(txn.pool)`;

/** Settings for the `global` section. */
export const keywordSetting: readonly string[] = [
  ".if version_atleast(3.0)",
  "setenv POOL_KEYWORD pool-conn-name",
  ".else",
  "setenv POOL_KEYWORD sni",
  ".endif",
];

/** Returns a server's options for the runtime API, which does not expand variables. */
export function optionsFor(version: string, options: string): string {
  return options.replace(keyword, version.startsWith("2.") ? "sni" : "pool-conn-name");
}
