/**
 * Lets a client that sends small POSTs in quick succession reuse connections to replicas. These connections are
 * never shared with another client, because a replica may parse a body that it did not read as the next request.
 *
 * Each client connection has a stack of leases in `sess.leases`. A lease is `TIME/ROUTE/REQUEST/SERVER`, and is
 * the name of a pool. REQUEST is HAProxy's request counter, which makes the name unique. A request takes a lease,
 * and only a 2xx response returns it. A request without a valid lease is load-balanced and gets a new
 * connection. Its 2xx response creates a lease for that replica.
 *
 * The pools belong to the replica's backup server. HAProxy limits idle connections per server, so on the main
 * server the connections of expired leases would displace those that GETs share.
 */

/**
 * A lease expires this long after its creation. The value is far below the keep-alive timeouts of servers, and
 * limits how long after a machine's death a POST can be sent to that machine.
 */
export const leaseMs = 250;
export const leasedBodyBytesMax = 16 * 1024;

/** Options of the backup server. Without `pool-low-conn`, unused connections would keep new ones out of the pool. */
export const leasePoolOptions = "pool-low-conn 1000 pool-purge-delay 100ms";

/** The last four headers indicate a proxy, whose connection carries the requests of many clients. */
const excludingHeaders = "transfer-encoding|expect|upgrade|x-forwarded-for|x-real-ip|forwarded|via";
const mayLease = "{ var(txn.now) -m found }";
export const hasLease = "{ var(txn.lease) -m found }";
/** The conversion to a number stops at the first slash. */
const isValid = `{ var(sess.leases),neg,add(txn.now) 0:${leaseMs} } { var(sess.leases),field(2,/),strcmp(txn.to) eq 0 }`;
const isHttp2 = "{ fc_http_major 2 }";
const isIncomplete =
  "{ req.body_len,set-var(txn.buffered) -m found } { req.hdr(content-length),sub(txn.buffered) gt 0 }";

/** Frontend rules. They must precede the rules that replace the client's forwarding headers. */
export const takeLeaseRules: readonly string[] = [
  `acl unleased req.hdr(content-length) -m int gt ${leasedBodyBytesMax}`,
  `acl unleased req.hdr_names -m reg '(^|,)(${excludingHeaders})(,|$)'`,
  "http-request set-var(txn.now) date(0,ms) if { method POST PUT PATCH } !unleased",
  // HAProxy itself notices an incomplete body only with HTTP/1 (see pools.ts). The client timeout ends the wait.
  `http-request wait-for-body time 24d if ${isHttp2} ${mayLease} ${isValid} ${isIncomplete}`,
  `http-request set-var(txn.now) date(0,ms) if ${isHttp2} ${mayLease}`,
  `http-request set-var(txn.lease) var(sess.leases),field(1,|) if ${mayLease} ${isValid}`,
  `http-request unset-var(txn.lease) if ${isHttp2} ${hasLease} ${isIncomplete}`,
  `http-request set-var(sess.leases) var(sess.leases),field(2,|,0) if ${mayLease}`,
];

const succeeded = "{ status 200:299 } !{ ssl_bc } { bc_http_major 1 }";

/** Rules for the backend of a site that grants leases. Reuse is safe only with the Lua action of no-response.ts. */
export const leaseRules: readonly string[] = [
  ".if feature(LUA)",
  `use-server %[var(txn.lease),field(-1,/)]_backup if ${hasLease}`,
  `http-response set-var-fmt(txn.lease) %[date(0,ms)]/%[var(txn.to)]/%rt/%s if ${mayLease} !${hasLease}`,
  `http-response set-var(sess.leases) var(txn.lease),concat(|,sess.leases) if ${hasLease} ${succeeded}`,
  ".endif",
];
