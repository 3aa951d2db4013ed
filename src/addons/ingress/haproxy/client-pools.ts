/**
 * Lets a client that sends small POSTs in quick succession reuse connections to replicas. These connections are
 * never shared with another client, because a replica may parse a body that it did not read as the next request.
 *
 * Each client connection has a stack of private pools in `sess.pools`. A pool holds one connection, and its name
 * is `TIME/ROUTE/REQUEST/SERVER`. REQUEST is HAProxy's request counter, which makes the name unique. A request pops
 * a name, and only a 2xx response pushes one, so the stack is no larger than the client's peak of concurrent
 * requests. A request without a valid pool is load-balanced and gets a new connection. Its 2xx response creates a
 * pool for that replica.
 *
 * The pools belong to the replica's backup server. HAProxy limits idle connections per server, so on the main
 * server the connections of expired pools would displace those that GETs share.
 */

/**
 * A pool expires this long after its creation. The value is far below the keep-alive timeouts of servers, and
 * limits how long after a machine's death a POST can be sent to that machine.
 */
export const privatePoolMs = 250;
export const smallBodyBytesMax = 16 * 1024;

/** Options of the backup server. Without `pool-low-conn`, unused connections would keep new ones out of the pool. */
export const privatePoolOptions = "pool-low-conn 1000 pool-purge-delay 100ms";

/** The last four patterns indicate a proxy, whose connection carries the requests of many clients. */
const excludingHeaders = "transfer-encoding|expect|upgrade|x-forwarded-[a-z]+|x-real-ip|forwarded|via";
const isEligible = "{ var(txn.now) -m found }";
export const hasPrivatePool = "{ var(txn.private) -m found }";
/** The conversion to a number stops at the first slash. */
const isValid = `{ var(sess.pools),neg,add(txn.now) 0:${privatePoolMs} } { var(sess.pools),field(2,/),strcmp(txn.to) eq 0 }`;
const isHttp2 = "{ fc_http_major 2 }";
const isIncomplete =
  "{ req.body_len,set-var(txn.buffered) -m found } { req.hdr(content-length),sub(txn.buffered) gt 0 }";

/** Frontend rules. They must precede the rules that replace the client's forwarding headers. */
export const takePoolRules: readonly string[] = [
  `acl ineligible req.hdr(content-length) -m int gt ${smallBodyBytesMax}`,
  `acl ineligible req.hdr_names -m reg '(^|,)(${excludingHeaders})(,|$)'`,
  // The client is a trusted proxy (see forwarding.ts).
  "acl ineligible var(txn.hops) -m found",
  "http-request set-var(txn.now) date(0,ms) if { method POST PUT PATCH } !ineligible",
  // HAProxy itself notices an incomplete body only with HTTP/1 (see pools.ts). The client timeout ends the wait.
  `http-request wait-for-body time 24d if ${isHttp2} ${isEligible} ${isValid} ${isIncomplete}`,
  `http-request set-var(txn.now) date(0,ms) if ${isHttp2} ${isEligible}`,
  `http-request set-var(txn.private) var(sess.pools),field(1,|) if ${isEligible} ${isValid}`,
  `http-request unset-var(txn.private) if ${isHttp2} ${hasPrivatePool} ${isIncomplete}`,
  `http-request set-var(sess.pools) var(sess.pools),field(2,|,0) if ${isEligible}`,
];

const mayCreate = [
  "{ bc_http_major 1 }",
  "!{ var(sess.misparsed) -m found }",
  // Python's http.server never discards an unread body.
  "!{ res.fhdr(server) -m reg '^\\S+ Python/' }",
  // A host with path routes gets no pool, because an unread body could hold a request for a protected or unrouted
  // path, and the client would get the response.
  "!{ var(txn.marked) -m found }",
].join(" ");

/** Rules for the backend of a site with private pools. Reuse is safe only with the Lua action of no-response.ts. */
export const privatePoolRules: readonly string[] = [
  ".if feature(LUA)",
  `use-server %[var(txn.private),field(-1,/)]_backup if ${hasPrivatePool}`,
  // A replica responds with these statuses if it takes an unread body for the start of this request.
  `http-response set-var(sess.misparsed) bool(true) if { status 400 405 501 } ${hasPrivatePool}`,
  `http-response set-var-fmt(txn.private) %[date(0,ms)]/%[var(txn.to)]/%rt/%s if ${isEligible} !${hasPrivatePool} ${mayCreate}`,
  `http-response set-var(sess.pools) var(txn.private),concat(|,sess.pools) if ${hasPrivatePool} { status 200:299 } !{ ssl_bc }`,
  ".endif",
];
