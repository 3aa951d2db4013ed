/**
 * Reuse of connections to replicas. A connection is reused, except after two kinds of requests:
 *
 * - A request with a body. A replica may respond before the body has ended. If an HTTP/2 client then ends its stream short of the
 *   Content-Length, HAProxy (2.6 to 3.4) takes the request for complete, and the next client's request becomes part of the body.
 * - A request that must not be repeated, such as a POST. If a reused connection to a dead machine fails, nobody knows whether the
 *   request has arrived. A new connection fails before the request is sent, so the request can go to another replica.
 *
 * HAProxy has no rule for this, but it keeps connections in named pools. These requests have a pool of their own, which
 * `Connection: close` keeps empty. HTTP/2 replicas do not get that header and need none, because each request has its own stream.
 */
const repeatable = "{ method GET HEAD OPTIONS PUT DELETE }";

/** An HTTP/2 body with neither header is sent in chunks, and HAProxy reuses a connection only after the last chunk. */
const hasBody = "{ req.hdr(content-length) -m reg [1-9] } or { req.hdr(transfer-encoding) -m found }";

/** For the frontend. `add-header` keeps the `Connection: upgrade` of a request. */
export const poolRules: readonly string[] = [
  `http-request disable-l7-retry unless ${repeatable}`,
  `http-request set-var(txn.pool) str(once) if !${repeatable} or ${hasBody}`,
  "http-request add-header Connection close if { var(txn.pool) -m found }",
];

/**
 * For the section `defaults`: HAProxy obeys `Connection: close`, but does not send it. A replica that saw the header would close
 * with the body unread after an early response, and the resulting reset would discard that response.
 */
export const closeSilently = "option http-pretend-keepalive";

/** The defaults of a server in the file. One that HAProxy 2.6 adds at run time would keep no connection without them. */
export const keepingOptions = "pool-max-conn -1 pool-purge-delay 5s";

/** The keyword that names a pool depends on the version: before 3.0 it is `sni`, also without TLS. */
const keyword = '"$POOL_KEYWORD"';
export const poolOptions = `${keyword} var(txn.pool)`;

/** For the section `global`. */
export const keywordSetting: readonly string[] = [
  ".if version_atleast(3.0)",
  "setenv POOL_KEYWORD pool-conn-name",
  ".else",
  "setenv POOL_KEYWORD sni",
  ".endif",
];

/** A server's options for a command of the socket, which reads no variables. */
export function optionsFor(version: string, options: string): string {
  return options.replace(keyword, version.startsWith("2.") ? "sni" : "pool-conn-name");
}
