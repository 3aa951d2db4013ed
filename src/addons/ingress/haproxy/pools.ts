/**
 * HAProxy settings for reusing connections to replicas. A connection is reused, except for two kinds of
 * request:
 *
 * - A request with a body. A replica may respond before it has read the whole body. If an HTTP/2 client then
 *   ends its stream short of the Content-Length, HAProxy (2.6 to 3.4) treats the request as complete. On a
 *   reused connection, the replica would read the next client's request as the rest of that body.
 * - A non-idempotent request, such as a POST. If a reused connection to a dead node fails, the request may or
 *   may not have arrived. A new connection fails before the request is sent, so the request can be retried on
 *   another replica.
 *
 * HAProxy cannot disable reuse per request, but it keeps idle connections in named pools. These requests use
 * a separate pool, which stays empty because they get `Connection: close`. HTTP/2 replicas neither get nor
 * need that header, because each request has its own stream.
 */

export const isIdempotent = "{ method GET HEAD OPTIONS PUT DELETE }";

/**
 * An HTTP/2 request can have a body without Content-Length or Transfer-Encoding. That case is safe: HAProxy
 * forwards such a body with chunked encoding, and reuses the connection only after the last chunk.
 */
const hasBody = "{ req.hdr(content-length) -m reg [1-9] } or { req.hdr(transfer-encoding) -m found }";

/** Frontend rules. */
export const poolRules: readonly string[] = [
  `http-request disable-l7-retry unless ${isIdempotent}`,
  `http-request set-var(txn.pool) str(once) if !${isIdempotent} or ${hasBody}`,
  // `add-header` preserves a request's `Connection: upgrade`.
  `http-request add-header Connection close unless ${isIdempotent}`,
  // A replica that leaves a body unread must not parse it as a request, which no rule has checked. The client's
  // header is replaced, because some servers read only the first one.
  `http-request set-header Connection close if ${hasBody}`,
];

/**
 * HAProxy's default idle pool settings for a server in the configuration file. The settings must be explicit,
 * because a server that HAProxy 2.6 adds at run time otherwise keeps no idle connections.
 */
export const idlePoolOptions = "pool-max-conn -1 pool-purge-delay 5s";

/**
 * Pool settings for a replica that may sleep. An idle connection keeps the replica awake, so the pool empties
 * quickly: HAProxy closes about half of the unused connections after each delay.
 */
export const briefPoolOptions = "pool-max-conn -1 pool-purge-delay 200ms";

/**
 * The keyword that names a pool depends on the HAProxy version. Before 3.0 the keyword is `sni`, even without
 * TLS.
 */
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
