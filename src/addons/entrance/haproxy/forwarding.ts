/** Rules that find a request's client and scheme, also behind trusted proxies, and pass both on to the replica. */
import { httpsPort } from "../../../model/entrance/site.ts";
import type { Listening } from "../listening.ts";
import { aclOf, answer, when } from "./syntax.ts";

/** A condition: the client uses HTTPS, to this proxy or to a trusted one in front. */
export const isHttps = "{ var(txn.https) -m bool }";

export const toHttps = `http-request redirect location https://%[var(txn.secure)]%[pathq] code 308 unless ${isHttps}`;

/** So many addresses of `X-Forwarded-For` are read, from its end. */
const hopsMax = 8;

/** For the frontend, before any rule that reads `src`. They set `src` for this request only, and `txn.https`. */
export function clientRules({ trustedProxies = [] }: Listening): readonly string[] {
  const proto = "req.hdr(x-forwarded-proto,1)";
  return [
    "http-request set-var(txn.https) ssl_fc",
    ...when(
      trustedProxies.length > 0,
      ...aclOf("trusted", trustedProxies),
      "http-request set-var(txn.hops) int(0) if trusted",
      "acl proxied var(txn.hops) -m found",
      `http-request set-var(txn.https) bool(true) if proxied { ${proto} -m str -i https wss }`,
      `http-request set-var(txn.https) bool(false) if proxied { ${proto} -m str -i http ws }`,
      // HAProxy does not split at a comma between quotes, so a client's quote would hide the address that the proxy appends.
      `${answer(400, "X-Forwarded-For must not contain quotes")} if proxied { req.fhdr(x-forwarded-for) -m sub '"' }`,
      // As IPv6 addresses, all these clients would share one /64 and so one rate limit.
      "http-request replace-value X-Forwarded-For '^::[fF]{4}:([0-9.]+)$' '\\1' if proxied",
      ...Array.from({ length: hopsMax }, (_, index) => hopRules(index + 1)).flat(),
    ),
  ];
}

/** Each trusted proxy vouches for one more address. The search ends at the first address that is untrusted or malformed. */
function hopRules(hop: number): readonly string[] {
  const address = `req.hdr_ip(x-forwarded-for,-${hop})`;
  return [
    `http-request set-var(txn.hops) int(${hop}) if { var(txn.hops) -m int eq ${hop - 1} } trusted { ${address} -m found }`,
    `http-request set-src ${address} if { var(txn.hops) -m int eq ${hop} }`,
  ];
}

/** For the frontend, after `Host` has been validated. */
export function forwardingRules({
  https,
  publicHttps,
  balancers,
  trustedProxies = [],
}: Listening): readonly string[] {
  const redirectTo = (port: number): string =>
    `http-request set-var(txn.secure) req.fhdr(host),field(1,:)${port === httpsPort ? "" : `,concat(:${port},,)`}`;
  const hostPort = "req.fhdr(host),field(2,:)";
  // A balancer or a trusted proxy has the usual port itself.
  const frontPort = publicHttps ?? httpsPort;
  return [
    `${redirectTo(publicHttps ?? (balancers.length > 0 ? frontPort : https))} unless ${isHttps}`,
    ...when(trustedProxies.length > 0, `${redirectTo(frontPort)} if proxied !${isHttps}`),
    // Some servers read `_` in a header's name as `-`. A CDN passes on a client's X-Forwarded-Host and -Port, so neither is kept.
    "http-request del-header '^(x[-_](forwarded|real[-_]ip$)|forwarded$)' -m reg",
    "http-request add-header X-Forwarded-For %[src]",
    "http-request add-header X-Real-IP %[src]",
    "http-request add-header X-Forwarded-Proto %[var(txn.https),iif(https,http)]",
    "http-request add-header X-Forwarded-Host %[req.fhdr(host)]",
    `http-request add-header X-Forwarded-Port %[var(txn.https),iif(${httpsPort},80)]`,
    `http-request set-header X-Forwarded-Port %[${hostPort}] if { ${hostPort} -m len gt 0 }`,
  ];
}
