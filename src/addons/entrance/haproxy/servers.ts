/**
 * HAProxy's servers for the replicas of a site.
 *
 * Each replica is two servers. The first has a health check, and is skipped while the check fails. The second is a backup without
 * a check, which HAProxy uses only while the checks of all replicas fail. So a failed check never removes the last replica.
 */
import { parseHost } from "../../../model/entrance/site-values.ts";
import type { TlsSite, WebSite } from "../../../model/entrance/site.ts";
import type { BackendStatus } from "../../../model/entrance/status.ts";
import { keepingOptions, poolOptions } from "./pools.ts";
import { when } from "./syntax.ts";

export interface Server {
  /** `DEPLOYMENT_INSTANCE_OPTIONS`, the first and the last as digests: another address is another server. */
  readonly name: string;
  /** The address, and how to speak to it. */
  readonly options: string;
  readonly replica: Pick<BackendStatus, "replica" | "node" | "address">;
}

/** Muster's probes decide which replicas are listed. These checks cover the time until a probe fails, and cost nothing at rest. */
const checkOptions =
  "check inter 30s fastinter 500ms downinter 1s fall 2 rise 1 observe layer4 error-limit 1 on-error mark-down";

/** For the section `global`. A new worker knows nothing of the replicas until their first checks. */
export const checkSettings: readonly string[] = ["max-spread-checks 5s"];

/**
 * For the section `defaults`. A busy replica with a full listen queue ignores new connections, so a request tries for 30 s in all.
 * Each attempt goes to another replica if there is one.
 */
export const connectingOptions: readonly string[] = [
  "timeout connect 5s",
  "retries 5",
  "retry-on conn-failure empty-response",
  "option redispatch 1",
  "option allbackups",
];

/** Returns the two servers of a replica. */
export function withBackup({
  name,
  options,
}: Server): readonly (Omit<Server, "replica"> & { readonly isChecked: boolean })[] {
  return [
    { name, options: `${options} ${checkOptions}`, isChecked: true },
    { name: `${name}_backup`, options: `${options} backup`, isChecked: false },
  ];
}

/**
 * These options belong to the server and not to the backend, so a spare backend takes any of them.
 * The check of a server that is added at run time inherits neither TLS nor the PROXY protocol, so both are explicit.
 */
export function serverOptions(site: WebSite | TlsSite): string {
  return [
    ...(site.kind === "web" ? [keepingOptions, protocolOptions(site)] : []),
    ...when(
      site.proxyProtocol !== undefined,
      site.proxyProtocol === "v1" ? "send-proxy" : "send-proxy-v2",
      "check-send-proxy",
    ),
  ].join(" ");
}

function protocolOptions(site: WebSite): string {
  switch (site.protocol) {
    case "http":
      return poolOptions;
    case "h2c":
      // Few servers take WebSockets over HTTP/2 (RFC 8441).
      return "proto h2 ws h1";
    case "https":
      // No authority certifies the address of a replica.
      return `ssl verify none alpn h2,http/1.1 sni req.fhdr(host),field(1,:) ${tlsCheckOptions(site)}`;
  }
}

/** A replica may refuse a handshake without the name that requests have. A wildcard has no such name, and is checked without TLS. */
function tlsCheckOptions({ host, port, requestHeaders }: WebSite): string {
  const ownHost = requestHeaders.find(({ name }) => name.toLowerCase() === "host")?.value;
  const name = parseHost((ownHost ?? host).replace(/:\d+$/, ""));
  if (name.ok && !name.value.startsWith("*")) return `check-ssl check-sni ${name.value}`;
  // An explicit port turns off TLS for the check. HAProxy 2.6 refuses `no-check-ssl` at run time.
  return `port ${port}`;
}
