/**
 * HAProxy servers for the replicas of a site.
 *
 * Each replica gets two servers. The first has a health check, and is skipped while the check fails. The
 * second is a backup without a check, which HAProxy uses only while the checks of all replicas fail. Failed
 * checks therefore never leave a site without a server.
 *
 * A replica that may sleep gets one server without a check, because a check would wake the replica.
 */
import { parseHost } from "../../../model/ingress/site-values.ts";
import type { TlsSite, WebSite } from "../../../model/ingress/site.ts";
import type { BackendStatus } from "../../../model/ingress/status.ts";
import { idlePoolOptions, briefPoolOptions, poolOptions } from "./pools.ts";
import { when } from "./syntax.ts";
import { placeholderServer } from "./waiting.ts";

export interface Server {
  /**
   * `DEPLOYMENT_INSTANCE_OPTIONS`, where the first and last parts are hashes. `options` includes the address,
   * so a new address yields a new server name.
   */
  readonly name: string;
  /** The address and protocol options. */
  readonly options: string;
  readonly replica: Pick<BackendStatus, "replica" | "node" | "address">;
}

export interface BackendServers {
  readonly servers: readonly Server[];
  readonly maySleep: boolean;
  /** Whether requests wait for a replica when `servers` is empty. */
  readonly clientsWait: boolean;
}

interface ConfiguredServer extends Omit<Server, "replica"> {
  readonly isChecked: boolean;
}

/**
 * Muster's readiness probes decide which replicas are in the route. HAProxy's own health checks only bridge
 * the time until a probe detects a failure, so the checks run rarely while a server is healthy.
 */
const checkOptions =
  "check inter 30s fastinter 500ms downinter 1s fall 2 rise 1 observe layer4 error-limit 1 on-error mark-down";

/**
 * Settings for the `global` section. The first health checks run within 5 s, because a new worker starts
 * without knowing the replicas' health.
 */
export const checkSettings: readonly string[] = ["max-spread-checks 5s"];

/**
 * Options for the `defaults` section. A busy replica with a full listen queue ignores new connections, so a
 * request is retried for 30 s in total. Each attempt goes to another replica if there is one.
 */
export const connectingOptions: readonly string[] = [
  "timeout connect 5s",
  "retries 5",
  "retry-on conn-failure empty-response",
  "option redispatch 1",
  "option allbackups",
];

/** Returns all servers of a backend, including the backups. */
export function configuredServers({
  servers,
  maySleep,
  clientsWait,
}: BackendServers): readonly ConfiguredServer[] {
  if (!maySleep) return servers.flatMap(withBackup);
  const unchecked = servers.map(({ name, options }) => ({ name, options, isChecked: false }));
  return clientsWait ? [...unchecked, placeholderServer] : unchecked;
}

/** Returns the two servers of a replica that never sleeps. */
export function withBackup({ name, options }: Server): readonly ConfiguredServer[] {
  return [
    { name, options: `${options} ${checkOptions}`, isChecked: true },
    { name: `${name}_backup`, options: `${options} backup`, isChecked: false },
  ];
}

/**
 * Returns a site's server options. The options are set on the server and not on the backend, so that a spare
 * backend can serve any protocol.
 *
 * For a server that is added at run time, the health check inherits neither TLS nor the PROXY protocol from
 * the server, so both are set explicitly.
 */
export function serverOptions(site: WebSite | TlsSite, maySleep: boolean): string {
  return [
    ...(site.kind === "web" ? [maySleep ? briefPoolOptions : idlePoolOptions, protocolOptions(site)] : []),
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
      // WebSockets use HTTP/1.1, because few servers support them over HTTP/2 (RFC 8441).
      return "proto h2 ws h1";
    case "https":
      // The certificate is not verified, because no CA certifies a replica's address.
      return `ssl verify none alpn h2,http/1.1 sni req.fhdr(host),field(1,:) ${tlsCheckOptions(site)}`;
  }
}

/**
 * Returns the health check options for a TLS backend. The check sends the same SNI name as requests do,
 * because a replica may reject other handshakes. A wildcard host has no single name, so its replicas are
 * checked without TLS.
 */
function tlsCheckOptions({ host, port, requestHeaders }: WebSite): string {
  const ownHost = requestHeaders.find(({ name }) => name.toLowerCase() === "host")?.value;
  const name = parseHost((ownHost ?? host).replace(/:\d+$/, ""));
  if (name.ok && !name.value.startsWith("*")) return `check-ssl check-sni ${name.value}`;
  // An explicit port disables TLS for the check. HAProxy 2.6 rejects `no-check-ssl` at run time.
  return `port ${port}`;
}
